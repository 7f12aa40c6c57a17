//! Tests of the recurring monitors. The test script reports that its service is running while a file exists, and logs
//! every call.

use super::*;
use crate::messages::{LoopMessage, Mailbox, create_mailbox};
use hearth_agents::script::Scripts;
use hearth_types::{AgentClass, NodeName, OnStopFail, OpTimeouts, ResourceKind};
use std::path::Path;
use std::process::Command;

/// The time after which a test fails if an expected event has not happened.
const TEST_TIMEOUT: Duration = Duration::from_secs(20);

struct MonitorFixture {
    directory: tempfile::TempDir,
    monitors: Monitors,
    mailbox: Mailbox,
}

impl MonitorFixture {
    fn new() -> MonitorFixture {
        let directory = tempfile::tempdir().unwrap();
        let (root, draft) = (directory.path().display(), directory.path().join("draft"));
        let status_check = format!("if [ -e {root}/runs ]; then echo running; else echo stopped; fi");
        std::fs::write(
            &draft,
            format!("#!/bin/sh\n[ $1 = status ] || exit 0\necho asked >>{root}/asked\n{status_check}\n"),
        )
        .unwrap();
        // Another process creates the script. A child that this process starts while it has the file open for writing
        // would inherit the descriptor, and the kernel would then refuse to execute the script.
        let make = format!("cd {root} && mkdir resource.d && cp draft resource.d/web && chmod 755 resource.d/web");
        assert!(Command::new("sh").args(["-c", &make]).status().unwrap().success());

        let addresses = Arc::new(AddressAgent::new().unwrap());
        let scripts = Scripts::with_default_dirs(directory.path(), Path::new("/nowhere"), NodeName::new("a"));
        let agents = Arc::new(Agents::new(scripts, addresses.clone()));
        let (to_loop, mailbox) = create_mailbox().unwrap();
        MonitorFixture { monitors: Monitors::start(agents, addresses, to_loop).unwrap(), directory, mailbox }
    }

    fn set_running(&self, is_running: bool) {
        let file = self.directory.path().join("runs");
        if is_running { std::fs::write(file, "").unwrap() } else { std::fs::remove_file(file).unwrap() }
    }

    fn call_count(&self) -> usize {
        std::fs::read_to_string(self.directory.path().join("asked")).unwrap_or_default().lines().count()
    }

    /// Lets the monitors run until `condition` holds.
    async fn wait_until(&mut self, description: &str, mut condition: impl FnMut(&mut MonitorFixture) -> bool) {
        let wait = async {
            while !condition(self) {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(TEST_TIMEOUT, wait)
            .await
            .unwrap_or_else(|_| panic!("waited {TEST_TIMEOUT:?} for: {description}"));
    }

    /// Returns true if the next message to the core loop reports that the service has changed its state.
    fn is_change_reported(&mut self) -> bool {
        match self.mailbox.try_recv() {
            Some(LoopMessage::Input(input)) => {
                matches!(*input, Input::ProcessExited { resource } if resource.as_str() == "web")
            }
            _ => false,
        }
    }
}

fn request(id: u64, action: OpAction) -> OpRequest {
    let resource = ResourceSpec {
        id: "web".into(),
        class: AgentClass::Heartbeat,
        agent: "web".into(),
        args: Vec::new(),
        kind: ResourceKind::Script,
        exclusive_objects: BTreeSet::new(),
        timeouts: OpTimeouts::default(),
        monitor: Some(Duration::from_millis(20)),
        on_stop_fail: OnStopFail::Block,
        probe_before_add: true,
        is_declared_data: false,
    };
    let timeout = Duration::from_secs(10);
    OpRequest {
        id: OpId(id),
        action,
        resource: Arc::new(resource),
        timeout,
        lifetime: None,
        not_after: None,
        options: Default::default(),
    }
}

fn run_async(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(test);
}

/// Harm: a service dies unnoticed; or hundreds of healthy services wake the core loop at every check.
#[test]
fn only_state_changes_are_reported_and_the_monitor_result_is_reused() {
    run_async(async {
        let mut fixture = MonitorFixture::new();
        fixture.set_running(true);
        assert!(fixture.monitors.start_after(&request(1, OpAction::Start), &OpOutcome::Ok));
        fixture
            .wait_until("repeated checks", |fixture| {
                assert!(!fixture.is_change_reported(), "the service is still running");
                fixture.call_count() >= 3
            })
            .await;

        fixture.set_running(false);
        fixture.wait_until("the report that the service has ended", MonitorFixture::is_change_reported).await;
        let calls_before = fixture.call_count();

        // The next monitor operation reuses the result that was just found.
        let monitor = request(2, OpAction::Monitor);
        let result = fixture.monitors.interrupt(&monitor.resource.id).finish(&monitor).await;
        assert_eq!(result.map(|result| (result.id, result.outcome)), Some((OpId(2), OpOutcome::NotRunning)));
        assert_eq!(fixture.call_count(), calls_before);
        assert!(fixture.monitors.schedule().queue.is_empty(), "no more checks are scheduled");
    });
}

/// Harm: the last node restarts an overloaded server, because the recurring monitor has lost its patience.
#[test]
fn an_early_timeout_is_reused_only_if_the_executor_accepts_it() {
    run_async(async {
        for times_out_early in [true, false] {
            let (mut recurring, mut requested) = (request(1, OpAction::Monitor), request(2, OpAction::Monitor));
            (recurring.options.times_out_early, requested.options.times_out_early) = (true, times_out_early);
            let outcome = OpOutcome::TimedOut { message: String::new() };
            let changed_result =
                Some((Instant::now(), OpResult { id: OpId(1), outcome, duration: Duration::ZERO, remark: None }));
            let monitor = Monitor { request: recurring, due_at: Instant::now(), running_check: None, changed_result };
            assert_eq!(InterruptedMonitor(Some(monitor)).finish(&requested).await.is_some(), times_out_early);
        }
    });
}

/// Harm: an operator manually starts a service that this node has stopped, and it runs on two nodes (R-TAKE-4).
#[test]
fn a_stopped_service_that_is_running_again_is_reported() {
    run_async(async {
        let mut fixture = MonitorFixture::new();
        assert!(fixture.monitors.start_after(&request(1, OpAction::Stop), &OpOutcome::Ok));
        fixture.wait_until("the first check", |fixture| fixture.call_count() > 0).await;
        assert!(!fixture.is_change_reported());
        fixture.set_running(true);
        fixture.wait_until("the report that the service has started", MonitorFixture::is_change_reported).await;
    });
}

/// A resource whose operation has failed needs no recurring monitor, because the controller recovers it.
#[test]
fn a_failed_operation_starts_no_recurring_monitor() {
    run_async(async {
        let fixture = MonitorFixture::new();
        let failed = OpOutcome::Failed { code: Some(1), message: String::new() };
        for action in [OpAction::Start, OpAction::Stop, OpAction::Monitor] {
            assert!(!fixture.monitors.start_after(&request(1, action), &failed));
        }
        assert!(fixture.monitors.schedule().queue.is_empty());
    });
}
