//! Builds an intermediate ha.cf for changes that cannot be rolled out directly, one node at a time.

use crate::lex::{lines, strip_comment, words};
use crate::{ClusterConfig, HeartbeatPath, Timing, kept_paths};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

/// The directives that determine keepalive and deadtime.
const TIMER_DIRECTIVES: [&str; 4] = ["keepalive", "deadtime", "max_outage", "worst_pause"];
/// The directives that are valid only together with their deadtime.
const DEPENDENT_DIRECTIVES: [&str; 3] = ["warntime", "initdead", "deadping"];

/// An intermediate ha.cf that is compatible with both the old and the new one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransitionConfig {
    /// The text of the intermediate file.
    pub ha_cf: String,
    /// A description of how the intermediate ha.cf differs from the old one.
    pub description: String,
    /// True if a node that still has the old file would lose contact with the nodes that have the new one.
    pub needs_all_nodes: bool,
}

/// Returns the intermediate step between two versions of ha.cf, each as text and value, or `None` if no step is needed.
///
/// The step has the heartbeat paths of both, the longer deadtime and the shorter keepalive.
pub fn transition_config(
    (old_text, old): (&str, &ClusterConfig),
    (new_text, new): (&str, &ClusterConfig),
) -> Option<TransitionConfig> {
    let (mut ha_cf, mut parts) = (String::new(), Vec::new());
    let timing_conflicts =
        !tolerates_keepalive(&old.timing, &new.timing) || !tolerates_keepalive(&new.timing, &old.timing);
    let is_timing = |line: &str| has_directive(line, &TIMER_DIRECTIVES) || has_directive(line, &DEPENDENT_DIRECTIVES);
    ha_cf.extend(
        lines(old_text).filter(|(_, line)| !(timing_conflicts && is_timing(line))).map(|(_, line)| with_newline(line)),
    );

    if timing_conflicts {
        let slower = if old.timing.deadtime > new.timing.deadtime { old_text } else { new_text };
        let dependent = lines(slower).filter(|(_, line)| has_directive(line, &DEPENDENT_DIRECTIVES));
        ha_cf.extend(dependent.map(|(_, line)| with_newline(line)));
        let keepalive = old.timing.keepalive.min(new.timing.keepalive).as_millis();
        let deadtime = old.timing.deadtime.max(new.timing.deadtime);
        ha_cf.push_str(&format!("keepalive {keepalive}ms\ndeadtime {}ms\n", deadtime.as_millis()));
        parts.push(format!("keepalive {keepalive}ms with deadtime {deadtime:?}"));
    }

    // A serial line cannot run at two speeds, nor a multicast group with two hop limits.
    let is_retuned = |path: &HeartbeatPath| {
        !matches!(path, HeartbeatPath::Ucast { .. })
            && old.heartbeat_paths.iter().any(|old_path| old_path.is_same_path(path))
    };
    let added: Vec<&HeartbeatPath> =
        new.heartbeat_paths.iter().filter(|path| !old.heartbeat_paths.contains(path) && !is_retuned(path)).collect();
    let replaces_paths =
        !added.is_empty() && old.heartbeat_paths.iter().any(|path| !new.heartbeat_paths.contains(path));
    if replaces_paths {
        ha_cf.extend(added.into_iter().map(path_lines));
        parts.push("the old and the new heartbeat paths side by side".to_string());
    }

    let needs_all_nodes = timing_conflicts || kept_paths(&old.heartbeat_paths, &new.heartbeat_paths, &[]).is_empty();
    (!parts.is_empty()).then(|| TransitionConfig { ha_cf, description: parts.join(", and "), needs_all_nodes })
}

/// Returns true if a node with the `receiver`'s deadtime survives two lost heartbeats of the `sender`.
fn tolerates_keepalive(receiver: &Timing, sender: &Timing) -> bool {
    receiver.deadtime >= sender.keepalive * 5 / 2
}

fn has_directive(line: &str, names: &[&str]) -> bool {
    let is_listed = |text: &str| names.iter().any(|name| name.eq_ignore_ascii_case(text));
    words(strip_comment(line), 0, false).first().is_some_and(|word| is_listed(word.text))
}

fn with_newline(line: &str) -> String {
    format!("{}\n", line.trim_end_matches(['\r', '\n']))
}

/// Returns the lines of ha.cf that configure a heartbeat path. They include the port or baud rate, so that earlier
/// lines of the file cannot affect the path.
fn path_lines(path: &HeartbeatPath) -> String {
    match path {
        HeartbeatPath::Ucast { interface, peer, port } if peer.is_ipv6() => {
            format!("udpport {port}\nucast6 {interface} {peer}\n")
        }
        HeartbeatPath::Ucast { interface, peer, port } => format!("udpport {port}\nucast {interface} {peer}\n"),
        HeartbeatPath::Bcast { interface, port } => format!("udpport {port}\nbcast {interface}\n"),
        HeartbeatPath::Serial { device, baud } => format!("baud {baud}\nserial {device}\n"),
        HeartbeatPath::Mcast { .. } | HeartbeatPath::Mcast6 { .. } | HeartbeatPath::Disk { .. } => format!("{path}\n"),
    }
}
