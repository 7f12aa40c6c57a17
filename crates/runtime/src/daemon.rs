//! One run of the daemon: opens everything, connects the threads, ends in order.

use crate::addresses::{LeaseEnd, ListInbox};
use crate::clock;
use crate::core_loop::Core;
use crate::gatekeeper::Gatekeeper;
use crate::history::History;
use crate::log::Log;
use crate::main_thread::Main;
use crate::media::Media;
use crate::messages::mailbox;
use crate::orders::Orders;
use crate::peers::PeerAddresses;
use crate::priority::Priority;
use crate::recorder::Recorder;
use crate::self_fence::Trigger;
use crate::setup::{DaemonError, Folders, ring};
use crate::storage::{Storage, written_ago};
use crate::sys::STACK;
use crate::threads;
use crate::urgent;
use crate::voice::SharedVoice;
use crate::volatile::Volatile;
use crate::watchdog::WatchdogThread;
use hearth_agents::process::become_subreaper;
use hearth_config::Config;
use hearth_controller::{Controller, Start, StartError};
use hearth_net::AddressAgent;
use hearth_types::{Incarnation, NodeIdentity};
use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;

/// Runs until an orderly end, and returns its reason. The status reports `version` and `commit`. `adopt` is [`Start::adopt`].
///
/// # Errors
/// See [`DaemonError`]; nothing was started for any but [`DaemonError::Machine`].
pub fn run(
    config: Config,
    folders: Folders,
    node: Option<String>,
    version: &str,
    commit: Option<&'static str>,
    adopt: bool,
) -> Result<String, DaemonError> {
    let machine = |what: &str| {
        let what = what.to_owned();
        move |error: io::Error| DaemonError::Machine { what, error }
    };
    let (log, notes) = Log::start(&config.cluster.logging);
    notes.iter().for_each(|note| tracing::warn!("{note}"));
    let ring = ring(&config).map_err(DaemonError::Configuration)?;
    crate::storage::follow_wire_version(&config.cluster);
    let written_ago = written_ago(&folders.state);
    let (storage, found) = Storage::open(&folders.state)?;
    if let Some(damage) = &found.damage {
        tracing::error!("{damage}. This node will rejoin as a new member");
    }
    if found.torn {
        tracing::warn!(
            "the last line of the replicated log was truncated, probably by a power cut; it had not taken effect"
        );
    }
    let opened = Volatile::open(&folders.run);
    let Volatile { lease, note, left: (volatile, volatile_lease) } =
        opened.map_err(machine(&format!("the run directory {} cannot be used", folders.run.display())))?;
    let numbers = random().map_err(machine("/dev/urandom cannot be read"))?;
    let has_predecessor = volatile.is_some() || volatile_lease.is_some();
    let start = Start {
        config: config.clone(),
        fresh_identity: NodeIdentity(numbers[0]),
        incarnation: Incarnation(numbers[1]),
        seed: numbers[2],
        state: found.state,
        log: found.log,
        volatile,
        volatile_lease,
        written_ago,
        adopt,
        now: clock::now(),
        version: version.to_owned(),
    };
    let history = History::start(&folders.state, start.incarnation).map_err(machine("cannot start a thread"))?;
    let recorder = config.cluster.record.and_then(|size| record(&folders, size, &start));
    let controller = Controller::new(start).map_err(|error| match error {
        StartError::State(error) => DaemonError::State { folder: folders.state.display().to_string(), error },
    })?;
    become_subreaper().map_err(machine("cannot become the subreaper of scripts"))?;
    let agent = Arc::new(AddressAgent::new().map_err(machine("addresses cannot be managed (netlink)"))?);
    review_leftovers(&agent, has_predecessor).map_err(machine("addresses cannot be listed (netlink)"))?;
    let (post, mailbox) = mailbox().map_err(machine("cannot create the channel between threads"))?;
    let (orders, ordered) = tokio::sync::mpsc::unbounded_channel();
    let realtime = config.cluster.realtime.then_some(config.cluster.rtprio);
    urgent::here(realtime);
    let persists = crate::storage::start(storage, post.clone(), realtime).map_err(machine("cannot start a thread"))?;
    let shared = (ListInbox::new().map_err(machine("cannot create a channel between threads"))?, LeaseEnd::default());
    let core = Core {
        controller,
        voice: SharedVoice::new(Media::new(&config.cluster.media), ring, config.cluster.timing),
        peers: PeerAddresses::new(config.cluster.local.clone(), config.cluster.nodes.clone()),
        gate: Gatekeeper::open(config.is_gated(), config.cluster.timing.lease(), agent.clone()),
        lease,
        watchdog: WatchdogThread::new(post.clone(), realtime),
        trigger: config.cluster.self_fence.is_some().then(Trigger::open),
        mailbox,
        orders,
        persists,
        priority: Priority::new(realtime),
        recorder,
        client_lists: shared.0.clone(),
        lease_end: shared.1.clone(),
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(8)
        .thread_stack_size(STACK)
        .build()
        .map_err(machine("cannot create the async runtime"))?;
    let ended = runtime.block_on(async {
        let main = Main::start(config, (log, history), folders, (node, version, commit), post, agent, shared)
            .map_err(machine("cannot monitor the network (hearthd needs CAP_NET_ADMIN and CAP_NET_RAW)"))?;
        let (done, finished) = tokio::sync::oneshot::channel();
        std::thread::Builder::new()
            .name("decisions".into())
            .stack_size(STACK)
            // The receiver is gone only if the main thread ended first.
            .spawn(move || drop(done.send(threads::decide(core))))
            .map_err(machine("cannot start a thread"))?;
        main.serve(Orders::new(ordered, note), finished).await.map_err(machine("the heartbeat thread failed"))
    });
    // Scripts that still run keep running; they are no child of this runtime's shutdown.
    runtime.shutdown_background();
    ended
}

/// Begins the recording; without it the daemon runs as well.
fn record(folders: &Folders, size: u64, start: &Start) -> Option<Recorder> {
    let folder = folders.state.join("recording");
    let begun = Recorder::start(&folder, size, start);
    begun.inspect_err(|error| tracing::warn!("this run is not being recorded: {}: {error}", folder.display())).ok()
}

fn random() -> io::Result<[u64; 3]> {
    let mut bytes = [0; 24];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    let mut numbers = [0; 3];
    for (number, chunk) in numbers.iter_mut().zip(bytes.chunks_exact(8)) {
        *number = chunk.iter().fold(0, |value, byte| value << 8 | u64::from(*byte));
    }
    Ok(numbers)
}

/// Inherits the addresses of the previous daemon. If none has run since the node booted, removes saved nftables tables instead.
fn review_leftovers(agent: &AddressAgent, has_predecessor: bool) -> io::Result<()> {
    if has_predecessor {
        return agent.inherit_unmarked();
    }
    if let Err(error) = hearth_net::remove_saved_tables() {
        tracing::warn!("a saved rule set may have left copies of Hearth's tables (see `nft list tables`): {error}");
    }
    Ok(())
}
