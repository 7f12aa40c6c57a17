//! The configurations for options that select nodes: those of fence devices, node health and `clone-min`.

use crate::examples::site;
use hearth_placement::{Context, OptionRow};

/// Returns a value for an obeyed option, and a configuration in which it makes a difference.
pub fn of(row: &OptionRow) -> Option<(&'static str, String)> {
    let plain = site(row.context);
    Some(match (row.context, row.names[0]) {
        (Context::Fence, "pcmk_host_check") => ("", plain.replace("a,b", "a")),
        (Context::FenceMeta, "target-role") => ("", plain),
        _ => return None,
    })
}
