//! OCF agents: what they are told, and what their exit codes and words mean.

use super::find::{Found, Manner};
use super::{Call, GRACE, Scripts};
use crate::cancel::Cancel;
use crate::manual::Manual;
use crate::operation::span;
use crate::process::{self, Ending, Invocation, hash};
use crate::reason;
use hearth_types::{Instance, OpAction, OpRequest, OpTimeouts, meta_variable};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

/// What an agent writes before the reason that people should read.
const REASON: &str = "ocf-exit-reason:";
/// What the part that agents share says behind their own reason.
const GENERAL: &str = "environment is invalid, resource considered stopped";
/// How long an agent may take to tell about itself.
const MANUAL: Duration = Duration::from_secs(10);
/// The version of the cluster's features that agents ask for: what they do with it is decided by it being 3.10 or newer.
const FEATURES: &str = "3.16.1";
/// A parameter that is none of the agent: how deep its monitor looks.
const LEVEL: &str = "OCF_CHECK_LEVEL";

/// What an exit code means where it is an error.
fn meaning(code: i32) -> Option<&'static str> {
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

/// The agent's own reason; the last one counts, unless it only says that there was one.
pub(super) fn reason(said: &str) -> Option<&str> {
    let all = said.lines().rev().filter_map(|line| line.trim().strip_prefix(REASON)).map(str::trim);
    let mut told = all.filter(|why| !why.is_empty());
    let last = told.next()?;
    if last == GENERAL { told.next().or(Some(last)) } else { Some(last) }
}

/// One sentence on a call that went wrong.
pub(super) fn refusal(agent: &str, action: &str, code: Option<i32>, how: &str, said: &str) -> String {
    let logged = || Some(reason::reason(said)).filter(|text| !text.is_empty());
    let why = reason(said).map(str::to_owned).or_else(logged);
    let meaning = code.and_then(meaning).map(|text| format!(" ({text})")).unwrap_or_default();
    let why = why.map(|text| format!(": {text}")).unwrap_or_default();
    format!("{agent} {action} {how}{meaning}{why}")
}

/// The variables of one call, beside those that every script gets.
pub(super) fn told(call: &Call<'_>, action: &str, timeout: Duration) -> Vec<(OsString, OsString)> {
    let resource = &call.request.resource;
    let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let (provider, kind) = (name(&call.found.directory), name(&call.found.path));
    // The instances of a clone share one name, unless a node may run several.
    let number =
        if let Instance::Numbered(number) = resource.instance() { format!(":{number}") } else { String::new() };
    let is_repeated = call.request.action == OpAction::Monitor;
    let interval = resource.monitor.filter(|_| is_repeated).unwrap_or(Duration::from_secs(u64::from(is_repeated)));
    let mut all: BTreeMap<String, String> = BTreeMap::from([
        ("OCF_RA_VERSION_MAJOR".into(), "1".into()),
        ("OCF_RA_VERSION_MINOR".into(), "1".into()),
        ("OCF_RESOURCE_INSTANCE".into(), instance(resource.primitive(), &kind) + &number),
        ("OCF_RESOURCE_TYPE".into(), kind),
        ("OCF_RESOURCE_PROVIDER".into(), provider),
        ("OCF_RESKEY_crm_feature_set".into(), FEATURES.to_owned()),
        (meta_variable("name"), call.word_for(action).to_owned()),
        (meta_variable("on_node"), call.scripts.node.to_string()),
        (meta_variable("on_node_uuid"), call.scripts.node_id.to_string()),
        ("OCF_EXIT_REASON_PREFIX".into(), REASON.to_owned()),
        (meta_variable("timeout"), timeout.as_millis().to_string()),
        // 0 tells an agent that this is the first look, where nothing needs to be installed.
        (meta_variable("interval"), interval.as_millis().to_string()),
    ]);
    let looks = action == "status";
    if resource.is_promoted_role() {
        all.insert(meta_variable("clone"), call.scripts.clone_number.to_string());
    }
    for (name, value) in resource.ocf_parameters(call.request.action, looks) {
        if name == LEVEL && is_repeated {
            all.insert(LEVEL.into(), value.to_owned());
        }
        all.insert(format!("OCF_RESKEY_{name}"), value.to_owned());
    }
    all.extend(call.request.options.variables.iter().cloned());
    if looks {
        all.entry(LEVEL.into()).or_insert_with(|| "0".into());
    }
    // Agents keep files there and expect the folder; only Pacemaker's packages make it.
    if let Some(folder) = call.scripts.surroundings().get("HA_RSCTMP")
        && let Err(error) = fs::create_dir_all(folder)
    {
        tracing::warn!("{}: {error}", folder.display());
    }
    all.into_iter().map(|(name, value)| (name.into(), value.into())).collect()
}

/// A name of which agents make names of files: that of a resource may have slashes.
fn instance(id: &str, kind: &str) -> String {
    let is_plain = id.bytes().all(|letter| letter.is_ascii_alphanumeric() || b"-_.".contains(&letter));
    match id.strip_prefix("ocf:").and_then(|rest| rest.split_once(':')) {
        _ if is_plain => id.to_owned(),
        Some((_, rest)) if rest == kind => kind.to_owned(),
        _ => format!("{kind}-{:08x}", hash(id) as u32),
    }
}

/// The same request with the time that the agent asks for, if that is longer and nobody has written another one.
pub(super) async fn patient(scripts: &Scripts, request: &OpRequest, found: &Found) -> Option<OpRequest> {
    let usual = OpTimeouts::default();
    let (usual, action) = match request.action {
        OpAction::Start if request.resource.is_promoted_role() => (usual.start, "promote"),
        OpAction::Stop if request.resource.is_promoted_role() => (usual.stop, "demote"),
        OpAction::Start => (usual.start, "start"),
        OpAction::Stop => (usual.stop, "stop"),
        OpAction::Probe | OpAction::Monitor => (usual.monitor, "monitor"),
        OpAction::Notify => (usual.monitor, "notify"),
        OpAction::MigrateTo => (usual.start, "migrate_to"),
        OpAction::MigrateFrom => (usual.start, "migrate_from"),
        OpAction::Reload => (usual.start, "reload-agent"),
    };
    if found.manner != Manner::Ocf || request.timeout != usual {
        return None;
    }
    let manual = known(scripts, &found.path).await?;
    // Some agents restart the service to change its role or to reload it.
    let fallback = match action {
        "promote" | "reload-agent" => manual.time_for("start"),
        "demote" => manual.time_for("stop"),
        _ => None,
    };
    let asked = manual.time_for(action).max(fallback)?;
    (asked > usual).then(|| OpRequest { timeout: asked, ..request.clone() })
}

/// What an agent said of itself, and of which state of its file.
type Known = BTreeMap<PathBuf, (SystemTime, Option<Arc<Manual>>)>;

/// The same as [`manual`], asked once for each state of the file.
pub(super) async fn known(scripts: &Scripts, path: &Path) -> Option<Arc<Manual>> {
    static KNOWN: Mutex<Known> = Mutex::new(BTreeMap::new());
    let changed = fs::metadata(path).and_then(|facts| facts.modified()).ok()?;
    let known = || KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, manual)) = known().get(path).filter(|(at, _)| *at == changed) {
        return manual.clone();
    }
    let manual = manual(scripts, path).await;
    if let Err(why) = &manual {
        tracing::warn!("{}: {why}; using the default timeouts and intervals", path.display());
    }
    let manual = manual.ok().map(Arc::new);
    known().insert(path.to_owned(), (changed, manual.clone()));
    manual
}

/// What the OCF agent at that path says of itself. Needs the tokio runtime.
///
/// # Errors
/// Why nothing is known.
pub async fn manual(scripts: &Scripts, path: &Path) -> Result<Manual, String> {
    let env = scripts.surroundings().into_iter().map(|(name, value)| (name.into(), value)).collect();
    let (program, args) = (path.to_owned(), vec!["meta-data".into()]);
    let invocation = Invocation { program, args, env, stdin: None, timeout: MANUAL, grace: GRACE };
    let finished = process::run(&invocation, Cancel::never()).await.map_err(|error| error.to_string())?;
    match finished.ending {
        Ending::Exited(_) => Manual::read(&finished.stdout),
        _ => Err(format!("the agent did not print its metadata within {}", span(MANUAL))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_reason_of_an_agent_is_told() {
        let said = "INFO: looking\nocf-exit-reason:first\nocf-exit-reason: no pidfile in /run/pg \nbye";
        assert_eq!(reason(said), Some("no pidfile in /run/pg"));
        let general = "ocf-exit-reason:Configuration file /x not found!\nocf-exit-reason:environment is invalid, resource \
                       considered stopped\n";
        assert_eq!(reason(general), Some("Configuration file /x not found!"));
        let told = refusal("ocf:heartbeat:pgsql", "start", Some(5), "exited with 5", said);
        let wanted = "ocf:heartbeat:pgsql start exited with 5 (a required component is not installed): no pidfile in \
                      /run/pg";
        assert_eq!(told, wanted);
        let logged = "2026/12/23_15:29:00 INFO: starting\n2026/12/23_15:29:01 ERROR: no such user\n";
        assert_eq!(refusal("a", "start", Some(1), "exited with 1", logged), "a start exited with 1: no such user");
    }

    #[test]
    fn an_instance_is_the_name_of_a_file() {
        let name = |id: &str| instance(id, "redis");
        assert_eq!((name("cache"), name("ocf:heartbeat:redis")), ("cache".to_owned(), "redis".to_owned()));
        let (one, other) = (name("ocf:heartbeat:redis::config=/a"), name("ocf:heartbeat:redis::config=/b"));
        assert!(one != other && one.starts_with("redis-") && !one.contains('/'), "{one} {other}");
    }
}
