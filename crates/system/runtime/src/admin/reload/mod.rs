//! Reloads the configuration. The files are read in the background, and then either applied or refused as a whole.

mod addresses;
mod job;
mod preflight;
mod trial;

pub(crate) use job::{ConfigEdit, ReloadJob, ReloadOutcome};

use crate::admin::objections::{ReviewScope, find_objections, require_no_objections};
use crate::admin::versions::edit::{self, config_files, with_files};
use crate::admin::versions::referenced;
use crate::config::files::{self, REFUSAL_SUFFIX};
use crate::config::host_names::{HostNames, Occasion};
use crate::config::setup::{DaemonError, Directories, accept_parsed, key_ring, load_config, read_sources};
use crate::heartbeat::signers::removed_keys;
use crate::heartbeat::transport::{self, PreparedPort};
use crate::messages::{LoopMessage, LoopSender, ReloadQuery, ReloadedConfig};
use crate::os::self_fence::ResetTrigger;
use crate::os::sys;
use crate::os::sys::STACK_SIZE;
use crate::report::log::LogFiles;
use anyhow::{Context, anyhow};
use hearth_api::{ChangeError, FileCheck, Reply};
use hearth_config::{AnycastConfig, ClusterConfig, Config, Graph, Sources, changed_settings, reload_refusals};
use hearth_controller::{ConfigReview, PreflightFailures, ReloadPrecedence};
use hearth_net::Gate;
use hearth_wire::KeyRing;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// The maximum time for reading the files. Without a limit, a hanging read would block all later reloads.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// A deferred write of the edited files.
type WriteFiles = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// The configuration that the daemon is running, and where its files are.
pub(crate) struct RunningConfig {
    pub(crate) dirs: Directories,
    pub(crate) node: Option<String>,
    pub(crate) config: Config,
    pub(crate) sources: Arc<Sources>,
}

/// A valid configuration, with the sockets and files that had to be opened before it can be applied.
pub(crate) struct LoadedConfig {
    write_files: Option<WriteFiles>,
    pub(crate) sources: Sources,
    pub(crate) names: HostNames,
    pub(crate) config: Config,
    /// The effects of loading this configuration on this node.
    pub(crate) file_check: FileCheck,
    /// The effects of loading this configuration on the cluster's resources.
    pub(crate) review: ConfigReview,
    failures: PreflightFailures,
    precedence: ReloadPrecedence,
    pub(crate) log: LogFiles,
    pub(crate) ring: KeyRing,
    ports: Vec<PreparedPort>,
    gate: Option<Gate>,
    reset_trigger: Option<ResetTrigger>,
}

impl LoadedConfig {
    /// Reads the configuration files, and opens the sockets and files that are new in them. May block on name
    /// resolution or on a disk.
    ///
    /// The log files are reopened even if they are unchanged, so that a reload after logrotate starts a new file.
    fn load_blocking(running: &RunningConfig, job: &ReloadJob) -> LoadResult {
        let RunningConfig { dirs, config: old, .. } = running;
        let mut system = dirs.environment(Occasion::Reload);
        let mut sources = match &job.edit {
            Some(ConfigEdit::Addresses(names)) => {
                system = system.with_known_names(Occasion::Refresh, names.clone());
                Sources::clone(&running.sources)
            }
            _ => read_sources(dirs, running.node.as_deref()).map_err(to_reload_error)?,
        };
        let (edit, mut file_check) = (job.edit.as_ref(), FileCheck::default());
        let write_files =
            edit.map(|edit| apply_edit(running, edit, &mut sources, &mut file_check)).transpose()?.flatten();

        if let Some(ConfigEdit::Check(files) | ConfigEdit::Version { files, .. }) = edit {
            referenced::FileComparison { files_to_write: file_check.copies, differing_files: file_check.differing } =
                referenced::compare_with_local(dirs, files);
            for (path, file) in files.referenced.iter().filter(|(path, _)| file_check.copies.contains_key(*path)) {
                system.assume_installed(
                    dirs.config.join(path),
                    referenced::decode_contents(file).unwrap_or_default(),
                    file.mode,
                );
            }
        }

        let (parsed, names) = (hearth_config::parse(&sources, &system), system.host_names());
        let blockers: Vec<_> =
            parsed.diagnostics.iter().filter(|diagnostic| diagnostic.blocks_changes()).cloned().collect();
        file_check.misspelled = preflight::misspelled_agents(&running.sources, &parsed.diagnostics, &system);
        let (config, notes) = accept_parsed(&sources, parsed).map_err(to_reload_error)?;
        // A node must accept the files that its cluster has agreed on.
        let is_unchecked = matches!(edit, None | Some(ConfigEdit::Check(_)));
        if is_unchecked && config.model.rules.digest() != old.model.rules.digest() && !blockers.is_empty() {
            return Err(DaemonError::Configuration(files::render_diagnostics(&sources, &blockers, false)));
        }

        file_check.warnings = notes.split("\n\n").map(str::to_owned).collect();
        // Drop the last paragraph of the notes, which only states the number of warnings.
        file_check.warnings.pop();

        if let Some(refusal_reason) = preflight::check_lost_path(old, &config, &system).filter(|_| is_unchecked) {
            return Err(DaemonError::Configuration(refusal_reason));
        }

        file_check.needs_restart = reload_refusals(old, &config);
        // A new cluster or node name cannot be applied by restarting the nodes one at a time, because renamed nodes do
        // not recognise the others.
        let is_renamed = (&old.cluster.name, &old.cluster.local) != (&config.cluster.name, &config.cluster.local);
        let may_restart = matches!(edit, Some(ConfigEdit::Check(_) | ConfigEdit::Version { .. })) && !is_renamed;
        if !file_check.needs_restart.is_empty() && !may_restart {
            return Err(DaemonError::Configuration(file_check.needs_restart.join("\n")));
        }

        let open_resources = || -> anyhow::Result<_> {
            let ring = key_ring(&config)?;
            let log = LogFiles::open(&config.cluster.logging)?;
            let ports = transport::prepare_ports(&old.cluster.heartbeat_paths, &config.cluster.heartbeat_paths)?;
            let needs_gate = config.is_gated() && !old.is_gated();
            let gate = needs_gate.then(|| Gate::open(config.cluster.timing.lease())).transpose();
            let needs_trigger = config.cluster.self_fence.is_some() && old.cluster.self_fence.is_none();
            let reset_trigger = needs_trigger.then(ResetTrigger::open).transpose().context("`self_fence`")?;
            Ok((ring, log, ports, gate.context("`gate yes`")?, reset_trigger))
        };
        let (ring, log, ports, gate, reset_trigger) = open_resources().map_err(DaemonError::configuration)?;

        let unstartable = preflight::unstartable_resources(&config, &system);
        let mut failures = PreflightFailures { unstartable, own_addresses: BTreeSet::new() };
        let (precedence, review) = (job.precedence(), ConfigReview::default());
        if is_unchecked {
            let unready =
                preflight::unready_resources(old, &config, &system, &Vec::from_iter(file_check.copies.keys()));
            failures.unstartable.extend(unready.keys().cloned());
            failures.own_addresses = addresses::find_own_addresses(old, &config);
            file_check.unready = unready.into_iter().map(|(id, reason)| (id.to_string(), reason)).collect();
        }
        Ok(LoadedConfig {
            write_files,
            sources,
            names,
            config,
            file_check,
            review,
            failures,
            precedence,
            log,
            ring,
            ports,
            gate,
            reset_trigger,
        })
    }

    /// Reads the files, and asks the core loop whether they would harm the running cluster. If not, and the job is to
    /// be committed, writes the job's edit to disk.
    pub(crate) async fn load(
        running: RunningConfig,
        interfaces: Arc<hearth_net::InterfaceCache>,
        to_loop: LoopSender,
        job: ReloadJob,
    ) -> LoadResult {
        let failed = |error: &dyn std::fmt::Display| {
            DaemonError::Configuration(format!("reading the configuration failed: {error}"))
        };
        let (old, dirs) = (running.config.clone(), running.dirs.clone());

        let (done, opened) = tokio::sync::oneshot::channel();
        // Use a dedicated thread, so that a read that hangs forever on a dead disk blocks nothing else.
        let worker = move || {
            let result = LoadedConfig::load_blocking(&running, &job);
            // The receiver is gone if the read has timed out.
            drop(done.send((result, job)));
        };
        std::thread::Builder::new()
            .name("reload".into())
            .stack_size(STACK_SIZE)
            .spawn(worker)
            .map_err(|error| failed(&error))?;

        let opened = tokio::time::timeout(READ_TIMEOUT, opened).await.map_err(|_| {
            let reason = "their disk is not responding, or the name server for a host name in them is not";
            DaemonError::Configuration(format!("the files were not read within {READ_TIMEOUT:?}: {reason}"))
        })?;
        let (loaded, job) = opened.map_err(|error| failed(&error))?;
        let mut loaded = loaded?;

        if matches!(job.edit, Some(ConfigEdit::Check(_))) || (job.edit.is_none() && !job.force) {
            let mut failing = try_new_checks(&old.model.graph, &old.addressing.anycast, &loaded.config, &dirs).await;
            // Ignore the checks whose program has not been copied to this node yet.
            let programs = || loaded.file_check.copies.keys().filter_map(|path| path.rsplit('/').next());
            failing.retain(|name, _| programs().all(|program| !name.contains(program)));
            loaded.file_check.failing_checks = failing;
        }

        if let Some(ConfigEdit::Check(files)) = &job.edit
            && !loaded.config.resources.is_witness(&loaded.config.cluster.local)
        {
            trial::try_scripts(&dirs, &loaded.config, files, &mut loaded.file_check).await;
        }

        // The controller refuses new heartbeat paths that have no carrier, so it must learn of them first.
        crate::network::watcher::watch_heartbeat_interfaces(&interfaces, &loaded.config, &to_loop)
            .map_err(|error| failed(&error))?;

        let (reply_tx, reply_rx) = tokio::sync::oneshot::channel();
        to_loop.send(LoopMessage::ReloadQuery(Box::new(ReloadQuery {
            config: loaded.config.clone(),
            removed_keys: removed_keys(&old.keys, &loaded.config.keys),
            failures: loaded.failures.clone(),
            reply_tx,
        })));
        (loaded.file_check.objections, loaded.review) = reply_rx.await.map_err(|error| failed(&error))?;

        for id in loaded.review.unstartable_resources.iter().filter(|id| loaded.failures.own_addresses.contains(*id)) {
            loaded
                .file_check
                .unready
                .insert(id.to_string(), format!("the address belongs to {}", loaded.config.cluster.local));
        }
        // A reload asks no other node, so it must rely even on a witness.
        let abstains = loaded.config.resources.is_witness(&loaded.config.cluster.local) && job.edit.is_some();
        let missing = loaded.review.unstartable_resources.iter().map(ToString::to_string).collect();
        loaded.file_check.missing = (!abstains).then_some(missing);
        (loaded.file_check.undone, loaded.file_check.is_current) =
            (loaded.review.undone_changes.clone(), loaded.review.is_current);
        loaded.file_check.stranded.clone_from(&loaded.review.stranded_groups);
        loaded.review.is_stale &= loaded.precedence == ReloadPrecedence::UnlessOutdated;

        // A line that receives heartbeats counts as working, even if it is sending to a missing or outdated address.
        if job.commit && !loaded.file_check.objections.is_empty() && !matches!(job.edit, Some(ConfigEdit::Addresses(_)))
        {
            return Err(DaemonError::Configuration(loaded.file_check.objections.join("\n")));
        }
        if job.edit.is_none() && !job.force && !loaded.review.is_stale {
            let refusal = |error: ChangeError| format!("{}\n{}", error.text, error.help.join("\n"));
            loaded.review_alone(&old).map_err(refusal).map_err(DaemonError::Configuration)?;
        }

        if let Some(write) = loaded.write_files.take().filter(|_| job.commit) {
            let result = tokio::task::spawn_blocking(write).await.map_err(|error| failed(&error))?;
            result.map_err(|error| DaemonError::Configuration(error.to_string()))?;
        }
        Ok(loaded)
    }

    /// Reviews the change from `old` with the results of this node only.
    fn review_alone(&self, old: &Config) -> Result<(), ChangeError> {
        let mut check = self.file_check.clone();
        // A check may be meant to pass only on other nodes, so it counts only if a running service would need it.
        let is_served = |line: &&AnycastConfig| old.addressing.anycast.iter().any(|it| it.addresses == line.addresses);
        let anycast = self.config.addressing.anycast.iter().filter(is_served).flat_map(|line| &line.checks);
        let needed = Vec::from_iter(anycast.map(|check| &check.attribute).chain(&self.review.new_checks));
        check.failing_checks.retain(|name, _| needed.contains(&name));

        // If the cluster is running these resources already, this node only catches up.
        let old = (!self.review.differences.is_empty()).then_some(old);
        check.misspelled.retain(|_, _| old.is_some());
        let checks = [(self.config.cluster.local.to_string(), check)];
        require_no_objections(&find_objections(&checks, old, &self.config), ReviewScope::LocalNode)
    }

    /// Returns the parts that the core loop needs in order to switch to this configuration.
    pub(crate) fn into_reloaded(self) -> ReloadedConfig {
        let LoadedConfig { config, precedence, ring, ports, gate, reset_trigger, .. } = self;
        ReloadedConfig { config, precedence, ring, ports, gate, reset_trigger }
    }
}

/// Runs each newly added required check once, and returns the checks that fail, with the reason. A check is new if
/// `old` lacks it for its group, or `old_anycast` lacks it for its anycast address.
pub async fn try_new_checks(
    old: &Graph,
    old_anycast: &[AnycastConfig],
    new: &Config,
    dirs: &Directories,
) -> BTreeMap<String, String> {
    let is_new = |group, name: &str| {
        old.checks()
            .get(group)
            .is_none_or(|group_checks| group_checks.iter().all(|old_check| old_check.attribute != name))
    };
    let checks = new
        .model
        .graph
        .checks()
        .iter()
        .flat_map(|(group, group_checks)| group_checks.iter().map(move |check| (group, check)));
    let checks = checks.filter(|(group, check)| check.is_required && is_new(*group, &check.attribute));
    let anycast = new.addressing.anycast.iter().flat_map(|line| {
        let old_checks = old_anycast.iter().filter(|old| old.addresses == line.addresses).flat_map(|old| &old.checks);
        line.checks
            .iter()
            .filter(move |check| old_checks.clone().all(|old_check| old_check.attribute != check.attribute))
    });

    try_checks(checks.map(|(_, check)| check).chain(anycast).collect(), new, dirs).await
}

/// Runs each of these checks once, and returns those that fail, with the reason.
pub async fn try_checks(
    checks: Vec<&hearth_config::NodeCheck>,
    config: &Config,
    dirs: &Directories,
) -> BTreeMap<String, String> {
    let checks: BTreeMap<&str, Duration> =
        checks.into_iter().map(|check| (check.attribute.as_str(), check.schedule.timeout)).collect();

    let scripts = &crate::config::setup::script_settings(config, dirs);
    let runs = checks.into_iter().map(|(name, timeout)| async move {
        let token = config.addressing.interface_names.local_check(name);
        let error =
            hearth_agents::node_check::run_check_once(scripts, &token, timeout.min(READ_TIMEOUT)).await.err()?;
        Some((name.to_owned(), crate::secrets::mask_external(&format!("{error:#}"))))
    });
    futures_util::future::join_all(runs.collect::<Vec<_>>()).await.into_iter().flatten().collect()
}

/// Applies `edit` to the `sources` that were read from disk. Returns a function that writes the change, unless nothing
/// should be written.
fn apply_edit(
    running: &RunningConfig,
    edit: &ConfigEdit,
    sources: &mut Sources,
    check: &mut FileCheck,
) -> Result<Option<WriteFiles>, DaemonError> {
    let (dirs, on_disk) = (running.dirs.clone(), config_files(sources));
    check.has_key_edits = sources.authkeys != running.sources.authkeys;

    match edit {
        ConfigEdit::Check(files) | ConfigEdit::Version { files, .. } => {
            let has_edits = edit::has_edits(&dirs, &on_disk, &running.sources);
            check.overwrites_edits = has_edits && edit::loses_edits(&on_disk, &running.sources, files);
            check.equivalent_files = (has_edits && has_running_meaning(running)).then(|| Box::new(on_disk.clone()));
            *sources = Sources { authkeys: running.sources.authkeys.clone(), ..with_files(sources, files) };
            let (files, is_kept) =
                (files.clone(), has_edits && matches!(edit, ConfigEdit::Version { keeps_edits: true, .. }));
            Ok((!is_kept).then(|| -> WriteFiles { Box::new(move || edit::install_files(&dirs, &on_disk, &files)) }))
        }
        ConfigEdit::Addresses(_) => Ok(None),
        ConfigEdit::Keys(_) if check.has_key_edits => {
            Err(DaemonError::Configuration("authkeys was edited: run `hearth reload`, or undo the edit".to_owned()))
        }
        ConfigEdit::Keys(step) => {
            let text = edit::apply_key_step(&running.config.keys, step).map_err(DaemonError::configuration)?;
            *sources = Sources { authkeys: Some(text.clone()), ..with_files(sources, &config_files(&running.sources)) };
            Ok(Some(Box::new(move || files::replace_atomically(&dirs.config.join("authkeys"), text.as_bytes()))))
        }
    }
}

/// Returns true if the files on disk mean the same as the running configuration.
fn has_running_meaning(running: &RunningConfig) -> bool {
    load_config(&running.dirs, running.node.as_deref()).is_ok_and(|loaded| loaded.config == running.config)
}

/// Adapts a configuration error to a reload. Rendered diagnostics end with a remark that the daemon was not started,
/// which is removed.
fn to_reload_error(error: DaemonError) -> DaemonError {
    match error {
        DaemonError::Diagnostics(text) => {
            DaemonError::Diagnostics(text.trim_end().strip_suffix(REFUSAL_SUFFIX).unwrap_or(&text).to_owned())
        }
        other => other,
    }
}

/// The result of reading the configuration files.
pub(crate) type LoadResult = Result<LoadedConfig, DaemonError>;

/// The party that requested a reload and is waiting for its result.
pub(crate) enum ReloadRequester {
    /// A client of the control socket, or a SIGHUP signal, which needs no reply.
    Operator(Requester, Option<tokio::sync::oneshot::Sender<Reply>>),
    /// [`crate::admin::deploy`]. Without `commit`, the files are only checked.
    Deploy { reply_tx: tokio::sync::oneshot::Sender<anyhow::Result<ReloadOutcome>>, commit: bool },
}

/// A reload whose files are being read.
pub(crate) struct PendingReload {
    pub(crate) task: JoinHandle<LoadResult>,
    pub(crate) by: String,
    pub(crate) requester: ReloadRequester,
    pub(crate) started_at: Instant,
}

/// Waits until the files of the pending reload have been read. Never returns if no reload is pending.
pub(crate) async fn wait_for_load(pending: &mut Option<PendingReload>) -> LoadResult {
    let Some(pending) = pending else { return std::future::pending().await };
    let failed = |error: tokio::task::JoinError| {
        DaemonError::Configuration(format!("reading the configuration failed: {error}"))
    };
    (&mut pending.task).await.unwrap_or_else(|error| Err(failed(error)))
}

/// Tests a changed `realtime` or `rtprio` on a short-lived thread, and then locks or unlocks the memory.
///
/// Unchanged settings are not tested, so a daemon that started without the privilege for them can still reload.
///
/// # Errors
/// The kernel refuses the priority or the memory lock. Nothing has changed in that case.
pub(crate) fn try_realtime(old: &ClusterConfig, new: &ClusterConfig) -> anyhow::Result<()> {
    if (old.realtime, old.rtprio) == (new.realtime, new.rtprio) {
        return Ok(());
    }
    if !new.realtime {
        sys::unlock_memory();
        return Ok(());
    }

    let priority = new.rtprio;
    let result = std::thread::Builder::new()
        .stack_size(STACK_SIZE)
        .spawn(move || sys::set_realtime(sys::CURRENT_THREAD, priority));
    // A thread that makes one system call does not panic.
    let result = result.and_then(|thread| thread.join().unwrap_or_else(|_| Err(std::io::Error::other("it panicked"))));
    result
        .map_err(|error| anyhow!("real-time priority {priority} is refused ({error}): set `realtime no` in ha.cf"))?;

    if !old.realtime {
        sys::lock_memory().map_err(|error| anyhow!("memory cannot be locked ({error}): set `realtime no` in ha.cf"))?;
    }
    Ok(())
}

/// Lists the changes, one line each. Settings are compared with this node's, and resources with those that the cluster
/// is running.
pub(crate) fn describe_changes(old: &Config, new: &Config, review: &ConfigReview) -> Vec<String> {
    let (before, after) = (&old.cluster, &new.cluster);
    let mut changed: Vec<String> = changed_settings(old, new).iter().map(|name| format!("ha.cf: {name}")).collect();

    changed.extend(
        after
            .nodes
            .iter()
            .filter(|node| !before.nodes.contains(node))
            .map(|node| format!("ha.cf: node {node} was added")),
    );
    changed.extend(
        before
            .nodes
            .iter()
            .filter(|node| !after.nodes.contains(node))
            .map(|node| format!("ha.cf: node {node} was removed")),
    );

    let added_paths = after.heartbeat_paths.iter().filter(|path| !before.heartbeat_paths.contains(path));
    changed.extend(added_paths.map(|path| format!("ha.cf: {path} was added")));
    let removed_paths = before.heartbeat_paths.iter().filter(|path| !after.heartbeat_paths.contains(path));
    changed.extend(removed_paths.map(|path| format!("ha.cf: {path} was removed")));

    if old.readiness_tests != new.readiness_tests {
        changed.push("haresources: ready:: or files::".to_owned());
    }
    if old.hooks != new.hooks {
        changed.push("haresources: notify::".to_owned());
    }
    let (old_addressing, new_addressing) = (&old.addressing, &new.addressing);
    if (&old_addressing.providers, &old_addressing.probes, &old_addressing.anycast)
        != (&new_addressing.providers, &new_addressing.probes, &new_addressing.anycast)
    {
        changed.push("haresources: assigned::, probe:: or everybody".to_owned());
    }
    if old.keys != new.keys {
        changed.push("authkeys".to_owned());
    }

    if review.is_stale {
        let missed = if review.undone_changes.is_empty() {
            "a newer change".to_owned()
        } else {
            review.undone_changes.join(", ")
        };
        changed.push(format!("the resources in these files are outdated, and were not applied; they lack {missed}"));
        changed.push("to update the files, run `hearth apply` on a node that has the current ones".to_owned());
    } else {
        changed.extend(review.differences.iter().cloned());
    }

    if changed.is_empty() && old.resources != new.resources {
        changed.push("the resources in these files now match the running configuration".into());
    }
    if changed.is_empty() && old != new {
        changed.push("only the order of lines, or settings that take effect at the next start".into());
    }
    if changed.is_empty() {
        changed.push("nothing differs".into());
    }
    changed
}

/// The user who has requested a change.
#[derive(Clone)]
pub(crate) struct Requester {
    /// The name of the account, for the timeline.
    pub(crate) user: String,
    /// The name for the history, which under sudo is that of the user who has called it.
    pub(crate) operator: String,
}
