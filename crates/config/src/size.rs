//! How many resources a cluster can have: the record of all of them goes from node to node in one message of 1 MiB.

use crate::report::{Report, error};
use alloc::format;
use hearth_types::{GroupSpec, ResourceSpec};

/// That message, less what the record says of 96 nodes.
const ROOM: usize = (1 << 20) - 96 * 300;

/// What a resource that runs takes in the record, as a group of its own: its name stands there eight times, and
/// why it was moved last.
fn bytes(spec: &ResourceSpec) -> usize {
    600 + 8 * spec.id.as_str().len()
}

/// Refuses more than fit. One node alone sends nothing.
pub(crate) fn check(groups: &[GroupSpec], nodes: usize, report: &mut Report) {
    let resources = || groups.iter().flat_map(|group| &group.resources);
    let (count, all): (usize, usize) = (resources().count(), resources().map(bytes).sum());
    if nodes > 1 && all > ROOM {
        let title = format!("{count} resources are too many: a cluster can have {} of these", count * ROOM / all);
        report.push(error("too-many-resources", None, title).help("share them out between several clusters"));
    }
}
