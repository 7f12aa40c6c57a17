//! Starts the daemon: opens its files and sockets, connects its threads, and waits for the shutdown.

use crate::config::setup::{DaemonError, Directories, StartConfig, key_ring};
use crate::core_loop::priority::LoopPriority;
use crate::core_loop::{LoopComponents, threads};
use crate::daemon::main_inbox::MainInbox;
use crate::daemon::main_thread::MainThread;
use crate::fencing::gatekeeper::Gatekeeper;
use crate::fencing::watchdog::WatchdogThread;
use crate::heartbeat::peers::PeerAddresses;
use crate::heartbeat::sender::SharedSender;
use crate::heartbeat::transport::HeartbeatPorts;
use crate::messages::create_mailbox;
use crate::network::addresses::{LeaseEnd, ListInbox};
use crate::os::random::random_numbers;
use crate::os::self_fence::ResetTrigger;
use crate::os::sys::STACK_SIZE;
use crate::os::{clock, realtime};
use crate::persistence::history::EventHistory;
use crate::persistence::recorder::Recorder;
use crate::persistence::storage::{Storage, last_write_age};
use crate::persistence::volatile::VolatileFiles;
use crate::report::log::Log;
use hearth_agents::process::become_subreaper;
use hearth_api::{AttributeView, Request};
use hearth_controller::{Controller, Start};
use hearth_net::AddressAgent;
use hearth_types::{Incarnation, NodeIdentity};
use std::io;
use std::sync::Arc;

/// The file in the run directory in which `hearth migrate` passes the transient attributes of this node to an adopting daemon.
pub const INHERITED_ATTRIBUTES_FILE: &str = "inherited-attributes.json";

/// Runs the daemon until it shuts down cleanly, and returns the reason. The status reports `version` and `commit`.
/// `adopt` is passed to the controller as [`Start::adopt`].
///
/// # Errors
/// See [`DaemonError`]. Except after [`DaemonError::System`], no resource has been started.
pub fn run(
    StartConfig { config, sources, names, .. }: StartConfig,
    dirs: Directories,
    node: Option<String>,
    version: &str,
    commit: Option<&'static str>,
    adopt: bool,
) -> Result<String, DaemonError> {
    let system_error = |context: &str| {
        let context = context.to_owned();
        move |error: io::Error| DaemonError::System { context, error }
    };

    let (log, notes) = Log::start(&config.cluster.logging);
    notes.iter().for_each(|note| tracing::warn!("{note}"));
    let ring = key_ring(&config).map_err(DaemonError::configuration)?;

    let last_write_age = last_write_age(&dirs.state);
    let (storage, stored) = Storage::open(&dirs.state)?;
    if let Some(damage) = &stored.damage {
        tracing::error!("{damage}. This node will rejoin as a new member");
    }
    if stored.torn {
        tracing::warn!(
            "the last write of the state was incomplete, probably because of a power cut; it had not taken effect"
        );
    }

    let opened = VolatileFiles::open(&dirs.run);
    let VolatileFiles { lease: lease_file, note, inherited: (boot_note_json, previous_lease_end) } =
        opened.map_err(system_error(&format!("the run directory {} cannot be used", dirs.run.display())))?;

    let [identity, incarnation, seed] = random_numbers().map_err(system_error("/dev/urandom cannot be read"))?;
    let has_predecessor = boot_note_json.is_some() || previous_lease_end.is_some();
    let start = Start {
        config: config.clone(),
        fresh_identity: NodeIdentity(identity),
        incarnation: Incarnation(incarnation),
        seed,
        state: stored.state,
        log: stored.log,
        boot_note_json,
        previous_lease_end,
        written_ago: last_write_age,
        adopt,
        now: clock::now(),
        version: version.to_owned(),
    };

    let history = EventHistory::start(&dirs.state, start.incarnation).map_err(system_error("cannot start a thread"))?;
    let recorder = config.cluster.record.and_then(|size| start_recorder(&dirs, size, &start));
    let controller = Controller::new(start).map_err(|error| DaemonError::State {
        directory: dirs.state.display().to_string(),
        error: error.to_string(),
    })?;

    become_subreaper().map_err(system_error("cannot become the subreaper of scripts"))?;
    let agent = Arc::new(AddressAgent::new().map_err(system_error("addresses cannot be managed (netlink)"))?);
    agent.keep_original_settings_in(dirs.run.join("sysctls"));
    inherit_or_clean_up_network(&agent, has_predecessor)
        .map_err(system_error("addresses cannot be listed (netlink)"))?;

    let (to_loop, mailbox) = create_mailbox().map_err(system_error("cannot create the channel between threads"))?;
    if adopt {
        inherit_attributes(&dirs.run.join(INHERITED_ATTRIBUTES_FILE), &to_loop);
    }
    let (to_main, from_loop) = tokio::sync::mpsc::unbounded_channel();
    let realtime = config.cluster.realtime.then_some(config.cluster.rtprio);
    realtime::set_helper_priority(realtime);
    let to_storage = crate::persistence::storage::spawn_storage_thread(storage, to_loop.clone(), realtime)
        .map_err(system_error("cannot start a thread"))?;
    let shared =
        (ListInbox::new().map_err(system_error("cannot create a channel between threads"))?, LeaseEnd::default());

    let core = LoopComponents {
        controller,
        sender: SharedSender::new(HeartbeatPorts::new(&config.cluster.heartbeat_paths), ring, config.cluster.timing),
        peers: PeerAddresses::new(config.cluster.local.clone(), config.cluster.nodes.clone()),
        gate: Gatekeeper::open(config.is_gated(), config.cluster.timing.lease(), agent.clone()),
        lease_file,
        watchdog: WatchdogThread::new(to_loop.clone(), realtime),
        reset_trigger: config.cluster.self_fence.is_some().then(ResetTrigger::open),
        mailbox,
        to_main,
        to_storage,
        priority: LoopPriority::new(realtime),
        recorder,
        client_lists: shared.0.clone(),
        lease_end: shared.1.clone(),
    };

    let runtime = build_runtime().map_err(system_error("cannot create the async runtime"))?;
    let result = runtime.block_on(async {
        let main = MainThread::start(
            (config, sources, names),
            (log, history),
            dirs,
            (node, version, commit),
            to_loop,
            agent,
            shared,
        )
        .map_err(system_error("cannot monitor the network (hearthd needs CAP_NET_ADMIN and CAP_NET_RAW)"))?;
        let (done_tx, done_rx) = tokio::sync::oneshot::channel();
        std::thread::Builder::new()
            .name("decisions".into())
            .stack_size(STACK_SIZE)
            // The receiver is gone only if the main thread ended first.
            .spawn(move || drop(done_tx.send(threads::run_decisions_thread(core))))
            .map_err(system_error("cannot start a thread"))?;
        main.serve(MainInbox::new(from_loop, note), done_rx).await.map_err(system_error("the heartbeat thread failed"))
    });

    // Do not wait for blocking tasks. Scripts that are still running are not affected by this shutdown.
    runtime.shutdown_background();
    result
}

/// Sets the attributes that the old cluster manager had, and removes their file so that a later daemon does not set them again.
fn inherit_attributes(path: &std::path::Path, to_loop: &crate::messages::LoopSender) {
    let Ok(bytes) = std::fs::read(path) else { return };
    let attributes = serde_json::from_slice::<Vec<AttributeView>>(&bytes)
        .inspect_err(|error| tracing::warn!("{} is ignored: {error}", path.display()));
    for AttributeView { of, name, value, .. } in attributes.into_iter().flatten() {
        let request = Request::Attribute { of, name, value: Some(value), delay_ms: 0 };
        // No client has this token, so the reply is dropped.
        to_loop.send_input(hearth_controller::Input::Request { token: u64::MAX, request, by: "root".to_owned() });
    }
    let _ = std::fs::remove_file(path);
}

/// Creates the runtime of the main thread.
fn build_runtime() -> io::Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().max_blocking_threads(8).thread_stack_size(STACK_SIZE).build()
}

/// Starts the recording of inputs. Returns `None` with a warning if that fails, because the daemon can run without it.
fn start_recorder(dirs: &Directories, size: u64, start: &Start) -> Option<Recorder> {
    let directory = dirs.state.join("recording");
    let started = Recorder::start(&directory, size, start);
    started.inspect_err(|error| tracing::warn!("this run is not being recorded: {}: {error}", directory.display())).ok()
}

/// Inherits the addresses of the previous daemon. If none has run since the node booted, removes saved nftables tables instead.
fn inherit_or_clean_up_network(agent: &AddressAgent, has_predecessor: bool) -> io::Result<()> {
    if has_predecessor {
        return agent.inherit_unmarked_addresses();
    }
    if let Err(error) = hearth_net::remove_saved_tables() {
        tracing::warn!("a saved rule set may have left copies of Hearth's tables (see `nft list tables`): {error}");
    }
    Ok(())
}
