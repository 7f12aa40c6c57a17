//! A stop that is asked for before the daemon has looked what runs.

use crate::stories::cluster::*;
use hearth_controller::Input;
use hearth_sim::agent::Flaw;
use hearth_sim::kernel::Active;
use hearth_types::ResourceId;

const SERVICE: &str = "web";

/// Something runs on A that no daemon of this boot has started.
fn left_over(cluster: &mut Cluster) {
    let active = Active { spec: script(SERVICE), expires: None };
    cluster.site.machines[A].kernel.running.insert(ResourceId::from(SERVICE), active);
}

fn stopped_in_order(cluster: &mut Cluster, case: &str) {
    cluster.feed(A, Input::Shutdown { by: "SIGTERM".into() });
    cluster.run_to(ms(20_000), case, |cluster| cluster.halted(A));
    assert!(cluster.has_event(A, "stopped"), "{case}\n{}", cluster.story());
    let left = cluster.running(A);
    assert!(left.is_empty(), "{case}: stopped in order while {left:?} run\n{}", cluster.story());
}

#[test]
fn r_leave_1_a_daemon_says_stopped_only_after_it_has_looked_what_runs() {
    for with_peer in [false, true] {
        for known in [false, true] {
            for moment in [0, 1, 3, 10, 30, 100, 300, 1000, 3000] {
                let mut cluster = Cluster::new(2, vec![group(&["a"], vec![script(SERVICE)])]);
                if known {
                    cluster.start_all();
                    cluster.run(ms(3000));
                    [A, B].into_iter().for_each(|node| cluster.power_off(node));
                }
                left_over(&mut cluster);
                if with_peer {
                    cluster.start(B);
                    cluster.run(ms(1));
                }
                cluster.start(A);
                cluster.run(ms(moment));
                let case = format!("stop {moment} ms after the start, peer {with_peer}, state known {known}");
                stopped_in_order(&mut cluster, &case);
            }
        }
    }
}

#[test]
fn r_leave_1_a_stop_that_fails_is_never_called_in_order() {
    let mut cluster = Cluster::new(2, vec![group(&["a"], vec![script(SERVICE)])]);
    left_over(&mut cluster);
    cluster.agent(A, SERVICE, Some(Flaw::FailStop));
    cluster.start(A);
    cluster.feed(A, Input::Shutdown { by: "SIGTERM".into() });
    cluster.run(ms(20_000));
    assert!(!cluster.halted(A) || cluster.running(A).is_empty(), "{}", cluster.story());
}
