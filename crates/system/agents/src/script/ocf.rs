//! OCF agents: their environment and metadata, and the meaning of their exit codes and output.

use super::file::{CallingConvention, ScriptFile};
use super::{SIGTERM_GRACE, ScriptOperation, Scripts};
use crate::cancel::Cancel;
use crate::hash::stable_hash;
use crate::metadata::AgentMetadata;
use crate::operation::format_duration;
use crate::process::{self, Invocation, Termination, reason};
use anyhow::{Result, bail};
use hearth_types::{Instance, OpAction, OpRequest, meta_variable};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

/// The prefix with which an agent marks the reason for a failure.
const EXIT_REASON_PREFIX: &str = "ocf-exit-reason:";
/// The generic reason that the agents' shared library prints after an agent's own reason.
const GENERIC_REASON: &str = "environment is invalid, resource considered stopped";
/// The time that an agent has to print its metadata.
const METADATA_TIMEOUT: Duration = Duration::from_secs(10);
/// The CRM feature set that is announced to agents. They only check that it is 3.10 or newer.
const CRM_FEATURE_SET: &str = "3.16.1";
/// The depth of a monitor. It is configured like a parameter, but agents read it from a variable of this name.
const CHECK_LEVEL: &str = "OCF_CHECK_LEVEL";

/// Returns the meaning of an exit code that indicates an error.
fn exit_code_meaning(code: i32) -> Option<&'static str> {
    Some(match code {
        2 => "invalid arguments",
        3 => "action not implemented",
        4 => "insufficient privileges",
        5 => "a required component is not installed",
        6 => "invalid configuration",
        7 => "not running",
        9 => "failed while promoted",
        _ => return None,
    })
}

/// Returns the agent's last exit reason, or the one before it if the last is the generic one.
pub(super) fn exit_reason(output: &str) -> Option<&str> {
    let lines = output.lines().rev().filter_map(|line| line.trim().strip_prefix(EXIT_REASON_PREFIX)).map(str::trim);
    let mut reasons = lines.filter(|reason| !reason.is_empty());
    let last = reasons.next()?;
    if last == GENERIC_REASON { reasons.next().or(Some(last)) } else { Some(last) }
}

/// Describes a failed call in one sentence.
pub(super) fn failure_message(agent: &str, action: &str, code: Option<i32>, termination: &str, output: &str) -> String {
    let logged = || Some(reason::extract_reason(output)).filter(|text| !text.is_empty());
    let reason = exit_reason(output).map(str::to_owned).or_else(logged);
    let meaning = code.and_then(exit_code_meaning).map(|text| format!(" ({text})")).unwrap_or_default();
    let reason = reason.map(|text| format!(": {text}")).unwrap_or_default();
    format!("{agent} {action} {termination}{meaning}{reason}")
}

/// Returns the variables for one call of an agent, in addition to those that every script receives.
pub(super) fn action_environment(
    operation: &ScriptOperation<'_>,
    action: &str,
    timeout: Duration,
) -> Vec<(OsString, OsString)> {
    let resource = &operation.request.resource;
    let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let (provider, kind) = (name(&operation.script.directory), name(&operation.script.path));

    // The instances of a clone share one name, unless a node may run several.
    let number =
        if let Instance::Numbered(number) = resource.instance() { format!(":{number}") } else { String::new() };
    let is_recurring = operation.request.action == OpAction::Monitor;
    let interval = resource.monitor.filter(|_| is_recurring).unwrap_or(Duration::from_secs(u64::from(is_recurring)));

    let mut env: BTreeMap<String, String> = BTreeMap::from([
        ("OCF_RA_VERSION_MAJOR".into(), "1".into()),
        ("OCF_RA_VERSION_MINOR".into(), "1".into()),
        ("OCF_RESOURCE_INSTANCE".into(), instance_name(resource.primitive(), &kind) + &number),
        ("OCF_RESOURCE_TYPE".into(), kind),
        ("OCF_RESOURCE_PROVIDER".into(), provider),
        ("OCF_RESKEY_crm_feature_set".into(), CRM_FEATURE_SET.to_owned()),
        (meta_variable("name"), operation.action_name(action).to_owned()),
        (meta_variable("on_node"), operation.scripts.node.to_string()),
        (meta_variable("on_node_uuid"), operation.scripts.node_id.to_string()),
        ("OCF_EXIT_REASON_PREFIX".into(), EXIT_REASON_PREFIX.to_owned()),
        (meta_variable("timeout"), timeout.as_millis().to_string()),
        // An interval of 0 tells the agent that this is a probe, for which the software need not be installed.
        (meta_variable("interval"), interval.as_millis().to_string()),
    ]);

    let is_status = action == "status";
    if resource.is_promoted_role() {
        env.insert(meta_variable("clone"), operation.scripts.clone_number.to_string());
    }
    for (name, value) in resource.ocf_parameters(operation.request.action, is_status) {
        if name == CHECK_LEVEL && is_recurring {
            env.insert(CHECK_LEVEL.into(), value.to_owned());
        }
        env.insert(format!("OCF_RESKEY_{name}"), value.to_owned());
    }
    env.extend(operation.request.options.variables.iter().cloned());
    if is_status {
        env.entry(CHECK_LEVEL.into()).or_insert_with(|| "0".into());
    }

    // Agents expect this directory to exist, but only Pacemaker's packages create it.
    if let Some(dir) = operation.scripts.base_environment().get("HA_RSCTMP")
        && let Err(error) = fs::create_dir_all(dir)
    {
        tracing::warn!("{}: {error}", dir.display());
    }
    env.into_iter().map(|(name, value)| (name.into(), value.into())).collect()
}

/// Returns an instance name that agents can use in file names. A resource id may contain slashes.
pub(super) fn instance_name(id: &str, kind: &str) -> String {
    let is_plain = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    match id.strip_prefix("ocf:").and_then(|tail| tail.split_once(':')) {
        _ if is_plain => id.to_owned(),
        Some((_, tail)) if tail == kind => kind.to_owned(),
        _ => format!("{kind}-{:08x}", stable_hash(id) as u32),
    }
}

/// Returns the request with the timeout that the agent suggests, if that is longer and the request has the default
/// timeout. An agent gets no more than that, because many wait in a loop until they are killed.
pub(super) async fn extend_timeout(scripts: &Scripts, request: &OpRequest, script: &ScriptFile) -> Option<OpRequest> {
    let default = scripts.default_timeouts;
    let (default, action) = match request.action {
        OpAction::Start if request.resource.is_promoted_role() => (default.start, "promote"),
        OpAction::Stop if request.resource.is_promoted_role() => (default.stop, "demote"),
        OpAction::Start => (default.start, "start"),
        OpAction::Stop => (default.stop, "stop"),
        OpAction::Probe | OpAction::Monitor => (default.monitor, "monitor"),
        OpAction::Notify => (default.monitor, "notify"),
        OpAction::MigrateTo => (default.start, "migrate_to"),
        OpAction::MigrateFrom => (default.start, "migrate_from"),
        OpAction::Reload => (default.start, "reload-agent"),
    };
    let is_configured = scripts.configured_timeouts.contains(&(request.resource.id.clone(), request.action));
    if script.convention != CallingConvention::Ocf || request.timeout != default || is_configured {
        return None;
    }

    let metadata = cached_metadata(scripts, &script.path).await;
    let timeout_for = |action| metadata.as_ref()?.timeout_for(action);
    // Some agents restart the service to change its role or to reload it.
    let fallback = match action {
        "promote" | "reload-agent" => timeout_for("start"),
        "demote" => timeout_for("stop"),
        _ => None,
    };
    let suggested = timeout_for(action).max(fallback).unwrap_or_default().max(scripts.time_limit(request, default));
    (suggested > default).then(|| OpRequest { timeout: suggested, ..request.clone() })
}

/// The metadata of each agent, with the modification time of the file that they came from.
type MetadataCache = BTreeMap<PathBuf, (SystemTime, Option<Arc<AgentMetadata>>)>;

/// Returns the result of [`query_metadata`], which is called only once for each version of the file.
pub(super) async fn cached_metadata(scripts: &Scripts, path: &Path) -> Option<Arc<AgentMetadata>> {
    static CACHE: Mutex<MetadataCache> = Mutex::new(BTreeMap::new());
    let modified = fs::metadata(path).and_then(|file| file.modified()).ok()?;
    let cache = || CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, metadata)) = cache().get(path).filter(|(cached_at, _)| *cached_at == modified) {
        return metadata.clone();
    }

    let metadata = query_metadata(scripts, path).await;
    if let Err(reason) = &metadata {
        tracing::warn!("{}: {reason}; using the default timeouts and intervals", path.display());
    }
    let metadata = metadata.ok().map(Arc::new);
    cache().insert(path.to_owned(), (modified, metadata.clone()));
    metadata
}

/// Queries the metadata of the OCF agent at `path`. Requires the tokio runtime.
///
/// # Errors
/// Returns the reason if the metadata are unavailable.
pub async fn query_metadata(scripts: &Scripts, path: &Path) -> Result<AgentMetadata> {
    let env = scripts.base_environment().into_iter().map(|(name, value)| (name.into(), value)).collect();
    let (program, args) = (path.to_owned(), vec!["meta-data".into()]);
    let invocation = Invocation { program, args, env, stdin: None, timeout: METADATA_TIMEOUT, grace: SIGTERM_GRACE };
    let finished = process::run(&invocation, Cancel::never()).await?;
    match finished.termination {
        Termination::Exited(_) => AgentMetadata::parse(&finished.stdout),
        _ => bail!("the agent did not print its metadata within {}", format_duration(METADATA_TIMEOUT)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_exit_reason_of_an_agent_is_reported() {
        let output = "INFO: looking\nocf-exit-reason:first\nocf-exit-reason: no pidfile in /run/pg \nbye";
        assert_eq!(exit_reason(output), Some("no pidfile in /run/pg"));
        let general = "ocf-exit-reason:Configuration file /x not found!\nocf-exit-reason:environment is invalid, resource \
                       considered stopped\n";
        assert_eq!(exit_reason(general), Some("Configuration file /x not found!"));
        let message = failure_message("ocf:heartbeat:pgsql", "start", Some(5), "exited with 5", output);
        let expected = "ocf:heartbeat:pgsql start exited with 5 (a required component is not installed): no pidfile in \
                      /run/pg";
        assert_eq!(message, expected);
        let logged = "2026/12/23_15:29:00 INFO: starting\n2026/12/23_15:29:01 ERROR: no such user\n";
        assert_eq!(
            failure_message("a", "start", Some(1), "exited with 1", logged),
            "a start exited with 1: no such user"
        );
    }

    #[test]
    fn instance_name_is_usable_as_a_file_name() {
        let name = |id: &str| instance_name(id, "redis");
        assert_eq!((name("cache"), name("ocf:heartbeat:redis")), ("cache".to_owned(), "redis".to_owned()));
        let (first, second) = (name("ocf:heartbeat:redis::config=/a"), name("ocf:heartbeat:redis::config=/b"));
        assert!(first != second && first.starts_with("redis-") && !first.contains('/'), "{first} {second}");
    }
}
