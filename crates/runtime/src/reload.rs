//! A reload under way: the three files are read beside everything else, then used or refused whole.

use crate::files::{self, NOT_STARTED};
use crate::hidden;
use crate::log::Opened;
use crate::media::{self, Ready};
use crate::messages::{MayReload, News, Post, Reloaded};
use crate::self_fence::Trigger;
use crate::setup::{DaemonError, Folders, evaluated, parsed, ring, sources};
use crate::signers::keys_gone;
use crate::sys;
use crate::sys::STACK;
use hearth_config::{ClusterConfig, Config, ListChange, Sources, reload_refusals, with_devices_of};
use hearth_control::Reply;
use hearth_net::Gate;
use hearth_wire::KeyRing;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// Longest that reading the files may take, or the next reload would wait for it.
const READ_WITHIN: Duration = Duration::from_secs(10);

/// What is changed in the files before they are read.
#[derive(Clone, Debug)]
pub(crate) enum Edit {
    /// The list of nodes in ha.cf.
    List(ListChange),
    /// All of resources.crm but its fence devices.
    Resources(String),
}

impl Edit {
    /// For the log.
    pub(crate) fn title(&self) -> String {
        match self {
            Edit::List(change) => format!("a change of the list of nodes ({})", change.node()),
            Edit::Resources(_) => "a change of resources.crm for all nodes".to_owned(),
        }
    }
}

/// Good files, and what they name that must be there first.
pub(crate) struct Fresh {
    /// The file to be written before they are taken over: its path and its bytes.
    write: Option<(PathBuf, Vec<u8>)>,
    pub(crate) config: Config,
    /// Warnings and notes, rendered.
    pub(crate) notes: String,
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
    fn open(folders: &Folders, node: Option<&str>, old: &Config, edit: Option<&Edit>) -> Files {
        let mut sources = sources(folders, node).map_err(of_a_reload)?;
        let write = match edit {
            Some(change) => Some(edited(folders, node, old, change, &mut sources)?),
            None => None,
        };
        let read = hearth_config::parse(&sources, &files::System::new(&folders.config));
        let blockers: Vec<_> = read.complaints.iter().filter(|complaint| complaint.blocks_changes()).cloned().collect();
        let (config, notes) = evaluated(&sources, read).map_err(of_a_reload)?;
        // `hearth configure` checks its own changes, and a node must accept the file that its cluster has agreed on.
        if edit.is_none() && config.rules.digest() != old.rules.digest() && !blockers.is_empty() {
            return Err(DaemonError::Configuration(files::render(&sources, &blockers, false)));
        }
        hidden::learn_files(&config);
        if let Some(Edit::List(change)) = edit
            && config.cluster.nodes != change.applied_to(&old.cluster.nodes)
        {
            let reason =
                format!("the `node` lines of ha.cf cannot be changed for {}: write them by hand", change.node());
            return Err(DaemonError::Configuration(format!("{reason}, on every node, and `hearth reload`")));
        }
        let refusals = reload_refusals(old, &config);
        if !refusals.is_empty() {
            return Err(DaemonError::Configuration(refusals.join("\n")));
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
        Ok(Fresh { write, config, notes, log, ring, ports, gate, trigger })
    }

    /// Reads, and asks the core loop whether what it read would harm what runs.
    /// With an `edit`, a file as it would be; it is written, if that is meant, when nothing speaks against it.
    pub(crate) async fn read(
        folders: Folders,
        node: Option<String>,
        old: Config,
        post: Post,
        edit: Option<(Edit, bool)>,
    ) -> Files {
        let failed =
            |error: &dyn std::fmt::Display| DaemonError::Configuration(format!("reading them failed: {error}"));
        let keys = old.keys.clone();
        let commit = edit.as_ref().is_some_and(|(_, commit)| *commit);
        let (done, opened) = tokio::sync::oneshot::channel();
        // A thread of its own: one that hangs on a dead disk for good keeps nobody else waiting.
        let read = move || {
            let read = Fresh::open(&folders, node.as_deref(), &old, edit.as_ref().map(|(change, _)| change));
            // Nobody waits for what comes too late.
            drop(done.send(read));
        };
        std::thread::Builder::new()
            .name("reload".into())
            .stack_size(STACK)
            .spawn(read)
            .map_err(|error| failed(&error))?;
        let opened = tokio::time::timeout(READ_WITHIN, opened).await.map_err(|_| {
            let why = "a disk that they lie on, or the name server for a host that they name, does not answer";
            DaemonError::Configuration(format!("the files were not read within {READ_WITHIN:?}: {why}"))
        })?;
        let mut fresh = opened.map_err(|error| failed(&error))??;
        let (answer, answered) = tokio::sync::oneshot::channel();
        let keys_gone = keys_gone(&keys, &fresh.config.keys);
        post.send(News::MayReload(Box::new(MayReload { config: fresh.config.clone(), keys_gone, answer })));
        let objections = answered.await.map_err(|error| failed(&error))?;
        if !objections.is_empty() {
            return Err(DaemonError::Configuration(objections.join("\n")));
        }
        if let Some((path, bytes)) = fresh.write.take().filter(|_| commit) {
            let written = tokio::task::spawn_blocking(move || files::replace(&path, &bytes));
            let written = written.await.map_err(|error| failed(&error))?;
            written.map_err(|error| DaemonError::Configuration(error.to_string()))?;
        }
        Ok(fresh)
    }

    /// What the core loop takes over.
    pub(crate) fn reloaded(self) -> Reloaded {
        let Fresh { config, ring, ports, gate, trigger, .. } = self;
        Reloaded { config, ring, ports, gate, trigger }
    }
}

/// A file with a change: what is to be written, in place of what was read. Only where the files are what runs, or
/// somebody's half of another change would be taken over with it.
fn edited(
    folders: &Folders,
    node: Option<&str>,
    old: &Config,
    edit: &Edit,
    read: &mut Sources,
) -> Result<(PathBuf, Vec<u8>), DaemonError> {
    let refused = |text: String| DaemonError::Configuration(text);
    let (config, _) = parsed(&sources(folders, node)?, folders).map_err(of_a_reload)?;
    if config != *old {
        let text = "the files here differ from what runs: `hearth reload` first, or put them back";
        return Err(refused(text.to_owned()));
    }
    let change = match edit {
        Edit::List(change) => change,
        Edit::Resources(text) => {
            let own = read.crm.take().unwrap_or_default();
            let text = with_devices_of(text, &own);
            read.crm = Some(text.clone());
            return Ok((folders.config.join("resources.crm"), text.into_bytes()));
        }
    };
    let path = folders.config.join("ha.cf");
    let (text, form) = files::editable(&files::to_edit(&path).map_err(|error| refused(error.to_string()))?);
    let bytes = form.bytes(&change.edit(&text).map_err(refused)?);
    read.ha_cf = Some(files::decoded(&bytes).map_err(refused)?);
    Ok((path, bytes))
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
    let failed = |error: tokio::task::JoinError| DaemonError::Configuration(format!("reading them failed: {error}"));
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
    tried.map_err(|error| format!("real-time priority {priority} is refused ({error}): write `realtime no`"))?;
    if !old.realtime {
        sys::lock_memory().map_err(|error| format!("memory cannot be locked ({error}): write `realtime no`"))?;
    }
    Ok(())
}

/// What differs, for people, one line each.
pub(crate) fn changes(old: &Config, new: &Config) -> Vec<String> {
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
    changed
        .extend(b.nodes.iter().filter(|node| !a.nodes.contains(node)).map(|node| format!("ha.cf: node {node} is new")));
    changed.extend(
        a.nodes.iter().filter(|node| !b.nodes.contains(node)).map(|node| format!("ha.cf: node {node} is gone")),
    );
    let new_media = b.media.iter().filter(|medium| !a.media.contains(medium));
    changed.extend(new_media.map(|medium| format!("ha.cf: {medium} is new")));
    let gone = a.media.iter().filter(|medium| !b.media.contains(medium));
    changed.extend(gone.map(|medium| format!("ha.cf: {medium} is gone")));
    if old.keys != new.keys {
        changed.push("authkeys".to_owned());
    }
    if old.resources.witnesses != new.resources.witnesses {
        changed.push("ha.cf: witness".to_owned());
    }
    if old.resources.auto_failback != new.resources.auto_failback {
        let on = new.resources.auto_failback == hearth_types::AutoFailback::On;
        let what = if on { "on: groups move to their preferred node" } else { "off: groups stay where they are" };
        changed.push(format!("ha.cf: auto_failback is {what}"));
    }
    let (before, after) = (&old.resources.groups, &new.resources.groups);
    for group in after {
        match before.iter().find(|known| known.id == group.id) {
            None => changed.push(format!("group {} is new", group.id)),
            Some(known) if known != group => changed.push(format!("group {} differs", group.id)),
            Some(_) => {}
        }
    }
    let gone = before.iter().filter(|known| after.iter().all(|group| group.id != known.id));
    changed.extend(gone.map(|group| format!("group {} is gone", group.id)));
    if changed.is_empty() && old != new {
        changed.push("the order of lines, or what takes effect with the next start".into());
    }
    if changed.is_empty() {
        changed.push("nothing differs".into());
    }
    changed.iter().map(|line| hidden::shown(line)).collect()
}
