//! DRBD's fence-peer handler on both nodes of a real pair.

use crate::testbed::Testbed;
use std::process::{Child, Stdio};

fn spawn_handler(testbed: &Testbed, node: &str, peer: &str, resource: &str) -> Child {
    let mut command = testbed.cluster.lab.host(node).unwrap().command("/run/hearth/sbin/drbd-fence-peer");
    command.env("DRBD_RESOURCE", resource).env("DRBD_PEER", peer).stderr(Stdio::null()).spawn().unwrap()
}

/// Harm: two primaries lose contact and both keep writing, or neither does, or the one that continues is marked as
/// outdated and demoted.
#[test]
#[ignore = "needs root: ./run test"]
fn exactly_one_side_of_a_cut_link_continues() {
    let testbed = Testbed::start_with_address("");
    let spawn_on_both = |resource: String| {
        ([spawn_handler(&testbed, "b", "a", &resource), spawn_handler(&testbed, "a", "b", &resource)], resource)
    };

    // All handlers are started before the first one is awaited, so that they compete.
    let races: Vec<_> = (0..6).map(|index| spawn_on_both(format!("r{index}"))).collect();
    for (handlers, resource) in races {
        let (winner, loser) = match handlers.map(|mut handler| handler.wait().unwrap().code()) {
            [Some(4), Some(1)] => ("b", "a"),
            [Some(1), Some(4)] => ("a", "b"),
            codes => testbed.fail(&format!("the handlers for {resource} exited with {codes:?}")),
        };

        let mut attributes = testbed.cluster.status(winner).unwrap().attributes;
        attributes.retain(|attribute| attribute.name == format!("drbd-old-{resource}"));
        let marked_scopes: Vec<_> = attributes.into_iter().map(|attribute| attribute.of).collect();
        assert_eq!(marked_scopes, [hearth_api::AttributeScope::Node { node: loser.to_owned() }]);
        assert_eq!(spawn_handler(&testbed, loser, winner, &resource).wait().unwrap().code(), Some(1));
    }
}
