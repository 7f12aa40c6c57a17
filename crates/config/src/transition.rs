//! The intermediate ha.cf for a change that the nodes cannot make directly, one after the other.

use crate::lex::{lines, uncommented, words};
use crate::{ClusterConfig, Medium, Timing, kept_paths};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

/// The directives that are valid only together with their deadtime.
const TIMES: [&str; 5] = ["keepalive", "deadtime", "warntime", "initdead", "deadping"];

/// A ha.cf that works beside both the old and the new one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bridge {
    /// Its text.
    pub ha_cf: String,
    /// How it differs from the old one.
    pub description: String,
    /// Whether a node that still has the old file would lose contact with the nodes that have the new one.
    pub needs_all_nodes: bool,
}

/// Returns the intermediate step between two versions of ha.cf, each as text and value, or `None` if no step is needed.
///
/// The step has the heartbeat paths of both, the longer deadtime and the shorter keepalive.
pub fn bridge((old_text, old): (&str, &ClusterConfig), (new_text, new): (&str, &ClusterConfig)) -> Option<Bridge> {
    let (mut ha_cf, mut parts) = (String::new(), Vec::new());
    let times_clash = !tolerates(&old.timing, &new.timing) || !tolerates(&new.timing, &old.timing);
    let is_time = |line: &str| directive(line).is_some_and(|name| TIMES.contains(&name.as_str()));
    ha_cf.extend(lines(old_text).filter(|(_, line)| !(times_clash && is_time(line))).map(|(_, line)| ended(line)));
    if times_clash {
        let slower = if old.timing.deadtime > new.timing.deadtime { old_text } else { new_text };
        let is_kept = |line: &str| is_time(line) && directive(line).as_deref() != Some("keepalive");
        ha_cf.extend(lines(slower).filter(|(_, line)| is_kept(line)).map(|(_, line)| ended(line)));
        let keepalive = old.timing.keepalive.min(new.timing.keepalive).as_millis();
        ha_cf.push_str(&format!("keepalive {keepalive}ms\n"));
        parts.push(format!("keepalive {keepalive}ms with deadtime {:?}", old.timing.deadtime.max(new.timing.deadtime)));
    }
    // A serial line cannot run at two speeds, nor a multicast group with two hop limits.
    let is_tuned = |medium: &Medium| {
        !matches!(medium, Medium::Ucast { .. }) && old.media.iter().any(|known| known.is_path_of(medium))
    };
    let added: Vec<&Medium> = new.media.iter().filter(|it| !old.media.contains(it) && !is_tuned(it)).collect();
    let replaces_paths = !added.is_empty() && old.media.iter().any(|medium| !new.media.contains(medium));
    if replaces_paths {
        ha_cf.extend(added.into_iter().map(path_lines));
        parts.push("the old and the new heartbeat paths side by side".to_string());
    }
    let needs_all_nodes = times_clash || kept_paths(&old.media, &new.media, &[]).is_empty();
    (!parts.is_empty()).then(|| Bridge { ha_cf, description: parts.join(", and "), needs_all_nodes })
}

/// Returns true if a node with the `receiver`'s deadtime survives two lost heartbeats of the `sender`.
fn tolerates(receiver: &Timing, sender: &Timing) -> bool {
    receiver.deadtime >= sender.keepalive * 5 / 2
}

fn directive(line: &str) -> Option<String> {
    words(uncommented(line), 0, false).first().map(|word| word.text.to_ascii_lowercase())
}

fn ended(line: &str) -> String {
    format!("{}\n", line.trim_end_matches(['\r', '\n']))
}

/// Returns the lines of ha.cf that configure a path, whatever precedes them.
fn path_lines(medium: &Medium) -> String {
    match medium {
        Medium::Ucast { interface, peer, port } if peer.is_ipv6() => {
            format!("udpport {port}\nucast6 {interface} {peer}\n")
        }
        Medium::Ucast { interface, peer, port } => format!("udpport {port}\nucast {interface} {peer}\n"),
        Medium::Bcast { interface, port } => format!("udpport {port}\nbcast {interface}\n"),
        Medium::Serial { device, baud } => format!("baud {baud}\nserial {device}\n"),
        Medium::Mcast { .. } | Medium::Mcast6 { .. } | Medium::Disk { .. } => format!("{medium}\n"),
    }
}
