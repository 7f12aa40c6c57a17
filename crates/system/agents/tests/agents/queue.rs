//! Calls of an agent for one resource never overlap.

use crate::support::*;
use hearth_agents::cancel::Cancel;
use hearth_types::{OpAction, OpOutcome, OpRequest, Timestamp};
use nix::time::{ClockId, clock_gettime};
use std::fs;
use std::time::Duration;

/// An agent with roles that logs its calls and any overlap. The first call that finds the file `hold` waits until `release` exists.
const AGENT_SCRIPT: &str = r#"
cd "$SITE"
[ $1 != meta-data ] || exit 0
mkdir busy || echo overlap >>log
trap 'rmdir busy' EXIT
trap 'exit 1' TERM
echo $1 >>log
if mv hold held 2>/dev/null; then until [ -e release ]; do sleep 0.01; done; fi
case $1 in
promote) echo 8 >role ;;
demote) echo 0 >role ;;
stop) echo 7 >role ;;
monitor) exit $(cat role) ;;
esac"#;

fn site_with_blocking_agent(role: &str) -> TestSite {
    let site = TestSite::new();
    site.write_ocf_agent("db", AGENT_SCRIPT);
    fs::write(site.file("role"), role).expect("a role");
    fs::write(site.file("hold"), "").expect("a file");
    site
}

/// Submits `request` while another call of the agent is blocked, and then unblocks that call.
async fn run_behind_blocked_call(site: &TestSite, request: OpRequest) -> OpOutcome {
    eventually("the first call is held", || site.file("held").exists()).await;
    // An operation of another resource completes meanwhile, which gives an overlapping call the time to begin.
    let release = async {
        site.write_script("other", "[ $1 = status ] || exit 0; echo running");
        assert_eq!(site.run(heartbeat_request(OpAction::Monitor, "other", &[])).await, OpOutcome::Ok);
        fs::write(site.file("release"), "").expect("a file");
    };
    tokio::join!(biased; site.run(request), release).0
}

/// Harm: a monitor reads the role twice, a promotion changes it in between, and the healthy instance is restarted.
#[tokio::test]
async fn an_instance_and_its_promoted_role_wait_for_each_other() {
    use OpAction::{Monitor, Notify, Probe, Start};
    let mut primitive = instance_request(Probe);
    let spec = std::sync::Arc::make_mut(&mut primitive.resource);
    (spec.id, spec.args) = ("db".into(), Vec::new());
    for (first, second, log) in [
        (instance_request(Monitor), primitive, "monitor monitor"),
        (instance_request(Monitor), promoted_role_request(Start), "monitor promote monitor"),
        (instance_request(Monitor), promoted_role_request(Probe), "monitor monitor"),
        (instance_request(Probe), instance_request(Notify), "monitor notify"),
        (promoted_role_request(Start), instance_request(Monitor), "promote monitor monitor"),
    ] {
        let site = site_with_blocking_agent("0");
        let (first, second) = tokio::join!(site.run(first), run_behind_blocked_call(&site, second));
        assert!(
            first == OpOutcome::Ok && matches!(second, OpOutcome::Ok | OpOutcome::NotRunning),
            "{first:?} {second:?}"
        );
        assert_eq!(site.read_file("log").trim().replace('\n', " "), log);
    }
}

/// Harm: a node that has lost its lease stays promoted until a hanging monitor times out.
#[tokio::test]
async fn demotion_interrupts_a_hanging_monitor_without_failing_it() {
    let site = site_with_blocking_agent("8");
    let monitor = site.run(with_timeout(instance_request(OpAction::Monitor), Duration::from_secs(3600)));
    let demote = async {
        eventually("the monitor hangs", || site.file("held").exists()).await;
        site.run(promoted_role_request(OpAction::Stop)).await
    };
    let both = tokio::time::timeout(Duration::from_secs(60), async { tokio::join!(monitor, demote) }).await;
    assert_eq!(both.expect("the demotion gets through"), (OpOutcome::Ok, OpOutcome::Ok));
    assert_eq!(site.read_file("log"), "monitor\ndemote\nmonitor\nmonitor\n");
}

/// Harm: a promotion that waited behind a monitor is carried out after the lease has ended or after it was cancelled.
#[tokio::test]
async fn a_waiting_promotion_respects_its_lease_and_its_cancellation() {
    let site = site_with_blocking_agent("0");
    let now = || Timestamp(Duration::from(clock_gettime(ClockId::CLOCK_BOOTTIME).expect("a clock")).as_nanos() as u64);
    let promotions = async {
        eventually("the monitor is held", || site.file("held").exists()).await;
        let (agents, (handle, cancel)) = (site.agents(), Cancel::with_handle());
        let cancelled = agents.run(promoted_role_request(OpAction::Start), cancel);
        assert_eq!(tokio::join!(biased; cancelled, async { handle.cancel() }).0.outcome, OpOutcome::Cancelled);
        let limit = now() + Duration::from_millis(100);
        let release = async {
            eventually("the lease has ended", || now() > limit).await;
            fs::write(site.file("release"), "").expect("a file");
        };
        tokio::join!(site.run(OpRequest { not_after: Some(limit), ..promoted_role_request(OpAction::Start) }), release)
            .0
    };
    let (_, late) = tokio::join!(site.run(instance_request(OpAction::Monitor)), promotions);
    assert!(failure_message(late).starts_with("not started"));
    assert_eq!(site.read_file("log"), "monitor\n");
}
