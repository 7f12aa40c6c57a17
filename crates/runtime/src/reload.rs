//! A reload under way: the three files are read beside everything else, then used or refused whole.

mod fitness;
mod job;

pub(crate) use job::{Edit, Job, Outcome};

use crate::deploy::{config_files, edit, referenced, with_files};
use crate::files::{self, NOT_STARTED};
use crate::log::Opened;
use crate::media::{self, Ready};
use crate::messages::{MayReload, News, Post, Reloaded};
use crate::self_fence::Trigger;
use crate::setup::{DaemonError, Folders, evaluated, parsed, ring, sources};
use crate::signers::keys_gone;
use crate::sys;
use crate::sys::STACK;
use hearth_config::{Anycast, ClusterConfig, Config, Graph, ListChange, Sources, reload_refusals, with_devices_of};
use hearth_control::{FileCheck, Reply};
use hearth_controller::{Precedence, Review};
use hearth_net::Gate;
use hearth_types::ResourceId;
use hearth_wire::KeyRing;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// Longest that reading the files may take, or the next reload would wait for it.
const READ_WITHIN: Duration = Duration::from_secs(10);

/// Writes the edited files.
type Write = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// The configuration that the daemon is running, and where its files are.
pub(crate) struct Running {
    pub(crate) folders: Folders,
    pub(crate) node: Option<String>,
    pub(crate) config: Config,
    pub(crate) sources: Arc<Sources>,
}

/// Good files, and what they name that must be there first.
pub(crate) struct Fresh {
    write: Option<Write>,
    pub(crate) sources: Sources,
    pub(crate) config: Config,
    /// The effects of loading them on this node.
    pub(crate) check: FileCheck,
    /// The effects on the cluster's resources.
    pub(crate) review: Review,
    /// The resources that could not start here.
    lacking: BTreeSet<ResourceId>,
    precedence: Precedence,
    pub(crate) log: Opened,
    pub(crate) ring: KeyRing,
    ports: Vec<Ready>,
    gate: Option<Gate>,
    trigger: Option<Trigger>,
}

impl Fresh {
    /// Reads the three files and opens what they name and nobody has open yet; the names that it resolves and the disks
    /// may make it wait. An unchanged log file is opened anew too, so that whoever moves it away (logrotate) gets a fresh
    /// one.
    fn open(running: &Running, job: &Job) -> Files {
        let Running { folders, config: old, .. } = running;
        let mut sources = sources(folders, running.node.as_deref()).map_err(of_a_reload)?;
        let (edit, mut check) = (job.edit.as_ref(), FileCheck::default());
        let write = edit.map(|edit| apply_edit(running, edit, &mut sources, &mut check)).transpose()?.flatten();
        let mut system = files::System::new(&folders.config);
        if let Some(Edit::Check(files) | Edit::Version { files, .. }) = edit {
            referenced::Comparison { copies: check.copies, differing: check.differing } =
                referenced::compare(folders, files);
            for (path, file) in files.referenced.iter().filter(|(path, _)| check.copies.contains_key(*path)) {
                system.assume(folders.config.join(path), referenced::bytes(file).unwrap_or_default(), file.mode);
            }
        }
        let read = hearth_config::parse(&sources, &system);
        let blockers: Vec<_> = read.complaints.iter().filter(|complaint| complaint.blocks_changes()).cloned().collect();
        let (config, notes) = evaluated(&sources, read).map_err(of_a_reload)?;
        // `hearth configure` checks its own changes, and a node must accept the file that its cluster has agreed on.
        let is_unchecked = matches!(edit, None | Some(Edit::Check(_)));
        if is_unchecked && config.model.rules.digest() != old.model.rules.digest() && !blockers.is_empty() {
            return Err(DaemonError::Configuration(files::render(&sources, &blockers, false)));
        }
        check.warnings = notes.split("\n\n").map(str::to_owned).collect();
        // The last one only counts them.
        check.warnings.pop();
        if let Some(Edit::List(change)) = edit
            && config.cluster.nodes != change.applied_to(&old.cluster.nodes)
        {
            let reason =
                format!("the `node` lines of ha.cf cannot be changed for {}: edit them by hand", change.node());
            return Err(DaemonError::Configuration(format!("{reason} on every node, then run `hearth reload`")));
        }
        if let Some(objection) = fitness::lost_path(old, &config, &system).filter(|_| is_unchecked) {
            return Err(DaemonError::Configuration(objection));
        }
        check.needs_restart = reload_refusals(old, &config);
        // Nodes with a new name do not recognise those with the old one, so they cannot be restarted in turn.
        let is_renamed = (&old.cluster.name, &old.cluster.local) != (&config.cluster.name, &config.cluster.local);
        let may_restart = matches!(edit, Some(Edit::Check(_) | Edit::Version { .. })) && !is_renamed;
        if !check.needs_restart.is_empty() && !may_restart {
            return Err(DaemonError::Configuration(check.needs_restart.join("\n")));
        }
        let open = || -> Result<_, String> {
            let ring = ring(&config)?;
            let log = Opened::open(&config.cluster.logging)?;
            let ports = media::prepare(&old.cluster.media, &config.cluster.media)?;
            let wanted = config.is_gated() && !old.is_gated();
            let gate = wanted.then(|| Gate::open(config.cluster.timing.lease())).transpose();
            let wanted = config.cluster.self_fence.is_some() && old.cluster.self_fence.is_none();
            let trigger = wanted.then(Trigger::open).transpose().map_err(|error| format!("`self_fence`: {error}"))?;
            Ok((ring, log, ports, gate.map_err(|error| format!("`gate yes`: {error}"))?, trigger))
        };
        let (ring, log, ports, gate, trigger) = open().map_err(DaemonError::Configuration)?;
        let (lacking, precedence, review) =
            (fitness::unstartable(&config, &system), job.precedence(), Review::default());
        Ok(Fresh { write, sources, config, check, review, lacking, precedence, log, ring, ports, gate, trigger })
    }

    /// Reads the files, and asks the core loop whether they would harm what runs. If they would not, and the job is to be
    /// committed, its edit is written.
    pub(crate) async fn read(running: Running, post: Post, job: Job) -> Files {
        let failed = |error: &dyn std::fmt::Display| {
            DaemonError::Configuration(format!("reading the configuration failed: {error}"))
        };
        let anycast = running.config.addressing.anycast.clone();
        let (keys, folders, graph) =
            (running.config.keys.clone(), running.folders.clone(), running.config.model.graph.clone());
        let (done, opened) = tokio::sync::oneshot::channel();
        // A thread of its own: one that hangs on a dead disk for good keeps nobody else waiting.
        let read = move || {
            let read = Fresh::open(&running, &job);
            // Nobody waits for what comes too late.
            drop(done.send((read, job)));
        };
        std::thread::Builder::new()
            .name("reload".into())
            .stack_size(STACK)
            .spawn(read)
            .map_err(|error| failed(&error))?;
        let opened = tokio::time::timeout(READ_WITHIN, opened).await.map_err(|_| {
            let why = "their disk is not responding, or the name server for a host name in them is not";
            DaemonError::Configuration(format!("the files were not read within {READ_WITHIN:?}: {why}"))
        })?;
        let (fresh, job) = opened.map_err(|error| failed(&error))?;
        let mut fresh = fresh?;
        if matches!(job.edit, Some(Edit::Check(_))) || (job.edit.is_none() && !job.force) {
            let mut failing = try_new_checks(&graph, &anycast, &fresh.config, &folders).await;
            // The program of such a check has not been copied yet.
            let programs = || fresh.check.copies.keys().filter_map(|path| path.rsplit('/').next());
            failing.retain(|name, _| programs().all(|program| !name.contains(program)));
            fresh.check.failing_checks = failing;
        }
        let (answer, answered) = tokio::sync::oneshot::channel();
        let (keys_gone, lacking) = (keys_gone(&keys, &fresh.config.keys), std::mem::take(&mut fresh.lacking));
        post.send(News::MayReload(Box::new(MayReload { config: fresh.config.clone(), keys_gone, lacking, answer })));
        (fresh.check.objections, fresh.review) = answered.await.map_err(|error| failed(&error))?;
        let is_witness = fresh.config.resources.is_witness(&fresh.config.cluster.local);
        let missing = fresh.review.missing.iter().map(ToString::to_string).collect();
        fresh.check.missing = (!is_witness).then_some(missing);
        (fresh.check.undone, fresh.check.is_current) = (fresh.review.undone.clone(), fresh.review.is_current);
        fresh.review.is_stale &= fresh.precedence == Precedence::UnlessOutdated;
        let refusals = job.refusals(&fresh.check, &fresh.review);
        if !refusals.is_empty() {
            return Err(DaemonError::Configuration(refusals.join("\n")));
        }
        if let Some(write) = fresh.write.take().filter(|_| job.commit) {
            let written = tokio::task::spawn_blocking(write).await.map_err(|error| failed(&error))?;
            written.map_err(|error| DaemonError::Configuration(error.to_string()))?;
        }
        Ok(fresh)
    }

    /// What the core loop takes over.
    pub(crate) fn reloaded(self) -> Reloaded {
        let Fresh { config, precedence, ring, ports, gate, trigger, .. } = self;
        Reloaded { config, precedence, ring, ports, gate, trigger }
    }
}

/// Runs each required check once that a group does not have in `old`, or an anycast address in `old_anycast`. Returns those
/// that fail, with the reason.
pub async fn try_new_checks(
    old: &Graph,
    old_anycast: &[Anycast],
    new: &Config,
    folders: &Folders,
) -> BTreeMap<String, String> {
    let is_new =
        |group, name: &str| old.checks().get(group).is_none_or(|all| all.iter().all(|it| it.attribute != name));
    let checks = new.model.graph.checks().iter().flat_map(|(group, all)| all.iter().map(move |check| (group, check)));
    let checks = checks.filter(|(group, check)| check.is_required && is_new(*group, &check.attribute));
    let anycast = new.addressing.anycast.iter().flat_map(|line| {
        let known = old_anycast.iter().filter(|old| old.addresses == line.addresses).flat_map(|old| &old.checks);
        line.checks.iter().filter(move |check| known.clone().all(|it| it.attribute != check.attribute))
    });
    let checks = checks.map(|(_, check)| check).chain(anycast);
    let checks: BTreeMap<&str, Duration> = checks.map(|it| (it.attribute.as_str(), it.schedule.timeout)).collect();
    let scripts = &crate::setup::scripts(new, folders);
    let runs = checks.into_iter().map(|(name, timeout)| async move {
        let reason = hearth_agents::node_check::run_once(scripts, name, timeout.min(READ_WITHIN)).await.err()?;
        Some((name.to_owned(), crate::secrets::mask_foreign(&reason)))
    });
    futures_util::future::join_all(runs.collect::<Vec<_>>()).await.into_iter().flatten().collect()
}

/// Changes the texts that were `read` from disk, and returns what would write that change.
fn apply_edit(
    running: &Running,
    edit: &Edit,
    read: &mut Sources,
    check: &mut FileCheck,
) -> Result<Option<Write>, DaemonError> {
    let (folders, on_disk) = (running.folders.clone(), config_files(read));
    let replacing =
        |path: std::path::PathBuf, bytes: Vec<u8>| -> Write { Box::new(move || files::replace(&path, &bytes)) };
    check.has_key_edits = read.authkeys != running.sources.authkeys;
    match edit {
        Edit::List(change) => {
            edit_list(running, change, read).map(|bytes| Some(replacing(folders.config.join("ha.cf"), bytes)))
        }
        Edit::Resources(text) => {
            require_unedited(running)?;
            let text = with_devices_of(text, &read.crm.take().unwrap_or_default());
            read.crm = Some(text.clone());
            crate::secrets::collect_sources(read);
            let path = folders.config.join("resources.crm");
            Ok(Some(Box::new(move || {
                files::protect(&path, hearth_config::FileKind::Crm, &text)?;
                files::replace(&path, text.as_bytes())
            })))
        }
        Edit::Check(files) | Edit::Version { files, .. } => {
            let has_edits = edit::has_edits(&folders, &on_disk, &running.sources);
            check.overwrites_edits = has_edits && on_disk != *files;
            *read = Sources { authkeys: running.sources.authkeys.clone(), ..with_files(read, files) };
            let (files, is_kept) =
                (files.clone(), has_edits && matches!(edit, Edit::Version { keeps_edits: true, .. }));
            Ok((!is_kept).then(|| -> Write { Box::new(move || edit::install(&folders, &on_disk, &files)) }))
        }
        Edit::Keys(_) if check.has_key_edits => {
            Err(DaemonError::Configuration("authkeys was edited: run `hearth reload`, or undo the edit".to_owned()))
        }
        Edit::Keys(step) => {
            let text = edit::rotated(&running.config.keys, step).map_err(DaemonError::Configuration)?;
            *read = Sources { authkeys: Some(text.clone()), ..with_files(read, &config_files(&running.sources)) };
            Ok(Some(replacing(folders.config.join("authkeys"), text.into_bytes())))
        }
    }
}

/// Refuses to edit files that differ from the running ones, which would load somebody's unfinished change too.
fn require_unedited(running: &Running) -> Result<(), DaemonError> {
    let (config, _) =
        parsed(&sources(&running.folders, running.node.as_deref())?, &running.folders).map_err(of_a_reload)?;
    if config == running.config {
        return Ok(());
    }
    let text =
        "the files on this node differ from the running configuration: run `hearth reload` first, or restore them";
    Err(DaemonError::Configuration(text.to_owned()))
}

/// Changes the node list in the ha.cf that was `read`, and returns the bytes of the new file.
fn edit_list(running: &Running, change: &ListChange, read: &mut Sources) -> Result<Vec<u8>, DaemonError> {
    let refused = |text: String| DaemonError::Configuration(text);
    require_unedited(running)?;
    let path = running.folders.config.join("ha.cf");
    let (text, form) = files::editable(&files::to_edit(&path).map_err(|error| refused(error.to_string()))?);
    let bytes = form.bytes(&change.edit(&text).map_err(refused)?);
    read.ha_cf = Some(files::decoded(&bytes).map_err(refused)?);
    Ok(bytes)
}

/// The complaints of a start in the words of a reload.
fn of_a_reload(error: DaemonError) -> DaemonError {
    match error {
        DaemonError::Complaints(text) => {
            DaemonError::Complaints(text.trim_end().strip_suffix(NOT_STARTED).unwrap_or(&text).to_owned())
        }
        other => other,
    }
}

/// What reading the files came to.
pub(crate) type Files = Result<Fresh, DaemonError>;

/// Who waits for a reload.
pub(crate) enum Answer {
    /// A signal asked.
    Nobody,
    /// A client.
    Client(tokio::sync::oneshot::Sender<Reply>),
    /// The controller, which has a change for the files, to be made or only to be tried.
    List { id: u64, commit: bool },
    /// [`crate::deploy`], likewise.
    Deploy { answer: tokio::sync::oneshot::Sender<Result<Outcome, String>>, commit: bool },
}

/// A reload under way.
pub(crate) struct Reading {
    pub(crate) task: JoinHandle<Files>,
    pub(crate) by: String,
    pub(crate) answer: Answer,
    pub(crate) began: Instant,
}

/// Waits until the files were read; for ever where none are being read.
pub(crate) async fn has_read(reading: &mut Option<Reading>) -> Files {
    let Some(reading) = reading else { return std::future::pending().await };
    let failed = |error: tokio::task::JoinError| {
        DaemonError::Configuration(format!("reading the configuration failed: {error}"))
    };
    (&mut reading.task).await.unwrap_or_else(|error| Err(failed(error)))
}

/// Tries a new `realtime` or `rtprio` in a thread that ends at once, then locks the memory or lets it go. What has not
/// changed is not tried: a daemon that started without the right to it goes on as it is.
///
/// # Errors
/// The kernel refuses; nothing has changed then.
pub(crate) fn try_realtime(old: &ClusterConfig, new: &ClusterConfig) -> Result<(), String> {
    if (old.realtime, old.rtprio) == (new.realtime, new.rtprio) {
        return Ok(());
    }
    if !new.realtime {
        sys::unlock_memory();
        return Ok(());
    }
    let priority = new.rtprio;
    let tried = std::thread::Builder::new().stack_size(STACK).spawn(move || sys::realtime(sys::HERE, priority));
    // A thread that makes one system call does not panic.
    let tried = tried.and_then(|thread| thread.join().unwrap_or_else(|_| Err(std::io::Error::other("it panicked"))));
    tried.map_err(|error| format!("real-time priority {priority} is refused ({error}): set `realtime no` in ha.cf"))?;
    if !old.realtime {
        sys::lock_memory().map_err(|error| format!("memory cannot be locked ({error}): set `realtime no` in ha.cf"))?;
    }
    Ok(())
}

/// Lists what changes, one line each: the settings against this node's, the resources against those that the cluster runs.
pub(crate) fn changes(old: &Config, new: &Config, review: &Review) -> Vec<String> {
    let (a, b) = (&old.cluster, &new.cluster);
    let parts = [
        ("times", a.timing != b.timing),
        ("gate", a.gate != b.gate),
        ("self_fence", a.self_fence != b.self_fence),
        ("ping nodes", a.ping_targets != b.ping_targets),
        ("fence devices", !a.fencing.has_devices_of(&b.fencing)),
        ("wait_for_all", a.fencing.starts_alone != b.fencing.starts_alone),
        ("wire_version", a.wire_version != b.wire_version),
        ("tiebreaker and unfenced_takeover", (a.permits, &a.tiebreaker_disk) != (b.permits, &b.tiebreaker_disk)),
        ("realtime and rtprio", (a.realtime, a.rtprio) != (b.realtime, b.rtprio)),
        ("log", a.logging != b.logging),
        ("alerts", a.alerts != b.alerts),
        ("env, for operations that start from now on", a.env != b.env),
    ];
    let parts = parts.into_iter().filter(|(_, differs)| *differs);
    let mut changed: Vec<String> = parts.map(|(what, _)| format!("ha.cf: {what}")).collect();
    changed.extend(
        b.nodes.iter().filter(|node| !a.nodes.contains(node)).map(|node| format!("ha.cf: node {node} was added")),
    );
    changed.extend(
        a.nodes.iter().filter(|node| !b.nodes.contains(node)).map(|node| format!("ha.cf: node {node} was removed")),
    );
    let new_media = b.media.iter().filter(|medium| !a.media.contains(medium));
    changed.extend(new_media.map(|medium| format!("ha.cf: {medium} was added")));
    let gone = a.media.iter().filter(|medium| !b.media.contains(medium));
    changed.extend(gone.map(|medium| format!("ha.cf: {medium} was removed")));
    if old.hooks != new.hooks {
        changed.push("haresources: notify::".to_owned());
    }
    if old.addressing.without_reset != new.addressing.without_reset {
        changed.push("ha.cf: reset_clients".to_owned());
    }
    let (was, is) = (&old.addressing, &new.addressing);
    if (&was.providers, &was.probes, &was.anycast) != (&is.providers, &is.probes, &is.anycast) {
        changed.push("haresources: assigned::, probe:: or everybody".to_owned());
    }
    if old.keys != new.keys {
        changed.push("authkeys".to_owned());
    }
    if review.is_stale {
        let missed = if review.undone.is_empty() { "a newer change".to_owned() } else { review.undone.join(", ") };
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
