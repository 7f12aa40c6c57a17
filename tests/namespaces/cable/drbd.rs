//! DRBD's fence-peer handler on both nodes of a real pair.

use crate::bench::Bench;
use std::process::{Child, Stdio};

fn handler(bench: &Bench, node: &str, peer: &str, resource: &str) -> Child {
    let mut command = bench.cluster.lab.machine(node).unwrap().command("/run/hearth/sbin/drbd-fence-peer");
    command.env("DRBD_RESOURCE", resource).env("DRBD_PEER", peer).stderr(Stdio::null()).spawn().unwrap()
}

/// Harm: two primaries lose each other and both write on; or neither does; or the one that does is marked, and demoted.
#[test]
#[ignore = "needs root: ./run test"]
fn exactly_one_side_of_a_cut_link_continues() {
    let bench = Bench::address("");
    let both =
        |resource: String| ([handler(&bench, "b", "a", &resource), handler(&bench, "a", "b", &resource)], resource);
    for (handlers, resource) in Vec::from_iter((0..6).map(|number| both(format!("r{number}")))) {
        let (winner, loser) = match handlers.map(|mut handler| handler.wait().unwrap().code()) {
            [Some(4), Some(1)] => ("b", "a"),
            [Some(1), Some(4)] => ("a", "b"),
            codes => bench.fail(&format!("the handlers for {resource} exited with {codes:?}")),
        };
        let mut marks = bench.cluster.status(winner).unwrap().attributes;
        marks.retain(|it| it.name == format!("drbd-old-{resource}"));
        let marked: Vec<_> = marks.into_iter().map(|it| it.of).collect();
        assert_eq!(marked, [hearth_control::AttributeOf::Node { node: loser.to_owned() }]);
        assert_eq!(handler(&bench, loser, winner, &resource).wait().unwrap().code(), Some(1));
    }
}
