//! A shutdown that is requested before the daemon has probed its resources.

use crate::stories::cluster::*;
use hearth_controller::Input;
use hearth_sim::agent::AgentFault;
use hearth_sim::kernel::ActiveResource;
use hearth_types::ResourceId;

const SERVICE: &str = "web";

/// Leaves a service running on A that no daemon has started since the boot.
fn leave_service_running(cluster: &mut TestCluster) {
    let active = ActiveResource { spec: script(SERVICE), expires: None };
    cluster.site.hosts[A].kernel.running.insert(ResourceId::from(SERVICE), active);
}

fn assert_clean_shutdown(cluster: &mut TestCluster, case: &str) {
    cluster.feed_input(A, Input::Shutdown { by: "SIGTERM".into() });
    cluster.wait_for(ms(20_000), case, |cluster| cluster.is_halted(A));
    assert!(cluster.has_event(A, "stopped"), "{case}\n{}", cluster.report());
    let active = cluster.running_resources(A);
    assert!(active.is_empty(), "{case}: clean shutdown with {active:?} still running\n{}", cluster.report());
}

#[test]
fn r_leave_1_a_daemon_reports_stopped_only_after_probing() {
    for with_peer in [false, true] {
        for has_state in [false, true] {
            for delay_ms in [0, 1, 3, 10, 30, 100, 300, 1000, 3000] {
                let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![script(SERVICE)])]);
                if has_state {
                    cluster.start_all();
                    cluster.run(ms(3000));
                    [A, B].into_iter().for_each(|node| cluster.power_off(node));
                }

                leave_service_running(&mut cluster);
                if with_peer {
                    cluster.start(B);
                    cluster.run(ms(1));
                }
                cluster.start(A);
                cluster.run(ms(delay_ms));

                let case = format!("stop {delay_ms} ms after the start, peer {with_peer}, state known {has_state}");
                assert_clean_shutdown(&mut cluster, &case);
            }
        }
    }
}

#[test]
fn r_leave_1_a_failed_stop_never_counts_as_a_clean_shutdown() {
    let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![script(SERVICE)])]);
    leave_service_running(&mut cluster);
    cluster.set_agent_fault(A, SERVICE, Some(AgentFault::FailStop));
    cluster.start(A);
    cluster.feed_input(A, Input::Shutdown { by: "SIGTERM".into() });
    cluster.run(ms(20_000));
    assert!(!cluster.is_halted(A) || cluster.running_resources(A).is_empty(), "{}", cluster.report());
}
