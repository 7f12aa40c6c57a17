//! Handles changes in the liveness of peers and links: reports them, and closes the channels that they end.

use crate::Severity;
use crate::agreement::Agreement;
use crate::alerts::triggers::record_silent_peer;
use crate::context::ContextMut;
use hearth_membership::PeerEvent;
use std::time::Duration;

impl Agreement {
    /// Advances the liveness timers of all peers and links, and handles the resulting changes.
    pub(crate) fn evaluate_membership(&mut self, cx: &mut ContextMut<'_>) {
        let mut changes = Vec::new();
        cx.cluster.members_mut().evaluate_timers(cx.now, &mut changes);
        self.handle_membership_changes(cx, changes);
    }

    pub(crate) fn handle_membership_changes(&mut self, cx: &mut ContextMut<'_>, changes: Vec<PeerEvent>) {
        for change in changes {
            self.handle_membership_change(cx, change);
        }
    }

    fn handle_membership_change(&mut self, cx: &mut ContextMut<'_>, change: PeerEvent) {
        let now = cx.now;
        let ms = |duration: Duration| duration.as_millis();
        match change {
            PeerEvent::Appeared { node, silence } => {
                cx.fx.heartbeat_now = true;
                let text = match silence {
                    None => format!("Receiving heartbeats from {node}."),
                    Some(duration) => format!("Receiving heartbeats from {node} again after {} ms.", ms(duration)),
                };
                cx.fx.events.record_cause(now, Severity::Info, "node-appeared", &node, text);
                cx.cluster.note_peer_contact();
                // A relayed request to leave may be from an earlier daemon, and would keep this one from joining. A daemon that
                // is really leaving repeats its request.
                if silence.is_none() {
                    cx.cluster.set_leaving(&node, false);
                }
            }
            PeerEvent::Restarted { node, was_dead_or_leaving, .. } => {
                let text = format!("hearthd on {node} was restarted.");
                // The return of a node that was known to be down is expected, so it is not a warning.
                let severity = if was_dead_or_leaving { Severity::Info } else { Severity::Warning };
                cx.fx.events.record_cause(now, severity, "node-restarted", &node, text);
                // The incarnation that wanted to leave has ended, and the new one wants to be a member.
                cx.cluster.set_leaving(&node, false);
                if cx.cluster.replica().dc().as_ref() == Some(&node) {
                    cx.cluster.replica_mut().campaign();
                }
            }
            PeerEvent::Returned { node, .. } => {
                let text = format!("The second node named {node} is gone, so the original is accepted again.");
                cx.fx.events.record_cause(now, Severity::Warning, "node-returned", &node, text);
                // The messages that were sent to the duplicate are lost, including a command to shut down.
                self.close_channel(&node);
                cx.cluster.set_leaving(&node, false);
                cx.fx.heartbeat_now = true;
                if cx.cluster.replica().dc().as_ref() == Some(&node) {
                    cx.cluster.replica_mut().campaign();
                }
            }
            PeerEvent::Died { node, silence } => {
                if cx.cluster.has_announced_exit(&node) {
                    let text = match cx.cluster.members().rejected_packets(&node, now) {
                        Some(_) => format!("hearthd on {node} was stopped, and its packets have been refused since."),
                        None => format!("{node} no longer sends heartbeats because hearthd was stopped there."),
                    };
                    cx.fx.events.record_cause(now, Severity::Info, "node-stopped", &node, text);
                } else {
                    let text = format!("{node} is dead: no heartbeat on any link for {} ms.", ms(silence));
                    cx.fx.events.record_cause(now, Severity::Error, "node-died", &node, text);
                }
                self.close_channel(&node);
                cx.cluster.set_leaving(&node, false);
                record_silent_peer(&mut cx.fx.alerts, cx.cluster, now, &node);
                // The other voters need this node's report of the loss (R-LEASE-2).
                cx.fx.heartbeat_now |= cx.cluster.is_majority_mode();
            }
            PeerEvent::OneWay { node } => {
                let text =
                    format!("This node receives heartbeats from {node}, but {node} does not receive this node's.");
                cx.fx.events.record_cause(now, Severity::Warning, "node-one-way", &node, text);
            }
            PeerEvent::TwoWay { node } => {
                let text = format!("{node} is receiving this node's heartbeats again.");
                cx.fx.events.record_cause(now, Severity::Info, "node-two-way", &node, text);
                cx.cluster.note_peer_contact();
            }
            // A node that has shut down cleanly sends nothing, so there is no reason to warn about its links.
            PeerEvent::Late { node, .. } | PeerEvent::LinkDied { node, .. } if cx.cluster.has_announced_exit(&node) => {
            }
            PeerEvent::Late { node, silence } => {
                let text = format!("No heartbeat from {node} for {} ms.", ms(silence));
                cx.fx.events.record_cause(now, Severity::Warning, "node-late", &node, text);
            }
            PeerEvent::LateEnded { node, silence, cause } => {
                let text = format!("Receiving heartbeats from {node} again after {} ms: {cause}.", ms(silence));
                cx.fx.events.record_cause(now, Severity::Warning, "node-late-ended", &node, text);
            }
            PeerEvent::LinkUp { node, link } => {
                let text = format!("Link {} to {node} is up.", cx.cluster.link_name(link));
                cx.note(Severity::Info, "link-up", &node, text);
                cx.fx.announce_burst = true;
            }
            PeerEvent::LinkDied { node, link } => {
                let text = format!("Link {} to {node} is down.", cx.cluster.link_name(link));
                cx.note(Severity::Warning, "link-died", &node, text);
            }
            PeerEvent::DuplicateName { node } => {
                let text = format!(
                    "Two nodes use the name {node}: both are ignored. Change the host name of one, then restart hearthd there."
                );
                cx.fx.events.record_cause(now, Severity::Error, "node-cloned", &node, text);
            }
            PeerEvent::DuplicateGone { node } => {
                let text = format!("The second node named {node} is gone.");
                cx.fx.events.record_cause(now, Severity::Info, "clone-gone", &node, text);
            }
        }
    }
}
