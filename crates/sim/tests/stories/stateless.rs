//! Stateless services among three nodes that cannot fence each other.

use crate::cluster::{A, B, Cluster, IP, address, group, ms, script};
use hearth_control::{Request, Which};
use hearth_sim::agent::Flaw;
use hearth_types::ResourceSpec;

fn stateless(name: &str) -> ResourceSpec {
    ResourceSpec { owns: Default::default(), ..script(name) }
}

#[test]
fn only_a_stateless_service_fails_over_without_fencing() {
    let groups = vec![group(&["a", "b"], vec![address(IP), stateless("proxy")]), group(&["a"], vec![script("db")])];
    let mut cluster = Cluster::new(3, groups).serving();
    cluster.power_off(A);
    cluster.run_to(ms(3000), "the failover", |cluster| cluster.owner() == Some(B) && cluster.runs(B, "proxy"));
    cluster.run(ms(3000));
    let states: Vec<String> = cluster.status(B).groups.into_iter().map(|group| group.state).collect();
    assert_eq!((states, cluster.servers("db")), (vec!["started".to_owned(), "blocked".to_owned()], vec![]));
}

#[test]
fn a_planned_move_still_stops_it_first() {
    let groups = vec![group(&["a"], vec![address(IP)]), group(&["a", "b"], vec![stateless("proxy")])];
    let mut cluster = Cluster::new(3, groups).serving();
    cluster.agent(A, "proxy", Some(Flaw::Slow));
    cluster.request(A, Request::Standby { which: Which::Groups(vec!["proxy".into()]), wait: true });
    cluster.run_to(ms(3000), "the move", |cluster| cluster.runs(B, "proxy"));
    assert!(!cluster.runs(A, "proxy"), "{}", cluster.story());
}
