//! Dispatches the operators' requests to the responsible components, submits the resulting entries, and sends the
//! replies.

use crate::Severity;
use crate::admin::maintenance::maintenance_request;
use crate::admin::move_groups::resolve_move;
use crate::admin::node_list::{parse_node_change, reply_if_already_listed};
use crate::admin::overrides::{override_request, resource_command, standby_command};
use crate::admin::promote::promote_request;
use crate::admin::release::release_request;
use crate::admin::review::ReloadPrecedence;
use crate::admin::versions::{commit_version_request, history_reply};
use crate::admin::{
    MoveSpec, PROPAGATION_TIME, clear_request, event_subject, failback_request, maintenance, move_request,
    refused_as_witness, select_groups, writable_state,
};
use crate::agreement::message::PeerMessage;
use crate::alerts::{announce_drill, send_test_alert};
use crate::effects::refused;
use crate::fencing::commands::resolve_silent_peer;
use crate::node::Node;
use crate::requests::{CommandProposal, DeferredTakeover};
use crate::resources::node_attributes;
use hearth_api::{GroupSelector, Reply, Request};
use hearth_cib::{DRILL_SUFFIX, RequestKind, RequestLabel};
use hearth_config::Config;
use hearth_types::{NodeName, Timestamp};
use std::time::Duration;

impl Node {
    /// Handles a query or a command from the control socket.
    pub(super) fn handle_request(&mut self, now: Timestamp, token: u64, request: Request, requester: String) {
        match request {
            Request::Status => self.fx.out.extend(self.view().reply_with_status(now, &[token], false)),
            Request::State => self.fx.out.extend(self.view().reply_with_state(token)),
            Request::Watch => {
                self.fx.out.extend(self.view().reply_with_status(now, &[token], true));
                self.requests.add_status_watcher(token);
            }
            Request::Standby { which, wait } => self.command_handover(now, token, (which, false, wait), &requester),
            Request::Takeover { which, wait } => self.command_handover(now, token, (which, true, wait), &requester),
            Request::Failback { wait } => {
                let proposal = writable_state(&self.cluster, &self.lease, &self.epoch).and_then(|state| {
                    failback_request(&mut self.requests, &self.cluster, &self.dc, state, wait, &requester)
                });
                self.submit_command(now, token, proposal);
            }
            Request::Timeline { last, subject, follow } => self.answer_timeline(token, subject, last, follow),
            Request::Why { resource } => self.fx.out.extend(self.view().reply_with_explanation(token, resource)),
            Request::Attribute { of: scope, name, value, delay_ms } => {
                let delay = Duration::from_millis(delay_ms);
                self.resources.attributes_mut().handle_request(
                    context!(self, now),
                    &mut self.agreement,
                    token,
                    node_attributes::AttributeRequest { scope, name, value, delay },
                );
            }
            Request::Clear { resource } => self.command_clear(now, token, resource.as_deref(), &requester),
            Request::Promote { resource, node } => self.command_promote(now, token, (&resource, &node), &requester),
            Request::Release { name } => self.command_release(now, token, &name, &requester),
            Request::Reload { .. }
            | Request::Files { .. }
            | Request::Change { .. }
            | Request::NodeAdd { .. }
            | Request::NodeRemove { .. } => {
                // The driver reads the files, so it answers these requests itself and never passes them on.
                self.fx.reply(token, refused("this hearthd has no configuration files".to_owned(), None, false), false);
            }
            Request::Fence { node } => self.command_fence_or_confirm_off(now, (token, false), &node, &requester),
            Request::FenceTest { node } => self.fencing.start_device_test(context!(self, now), token, &node),
            Request::FenceIdle { node } => {
                let state = writable_state(&self.cluster, &self.lease, &self.epoch);
                let result = state.and_then(|state| {
                    self.fencing.start_fence_drill(context!(self, now), state, (token, &node), &requester)
                });
                if let Err(refusal) = result {
                    self.fx.reply(token, refusal, false);
                }
            }
            Request::PrepareNodes { command } => self.command_change_node_list(now, token, &command, &requester),
            Request::ConfirmOff { node } => self.command_fence_or_confirm_off(now, (token, true), &node, &requester),
            Request::AlertTest => send_test_alert(context!(self, now), token, &requester),
            Request::Maintenance { on, name, since, since_ms } => {
                let command = maintenance::MaintenanceCommand { begins: on, name, since, since_ms };
                let state = writable_state(&self.cluster, &self.lease, &self.epoch);
                let proposal = maintenance_request(&mut self.requests, &self.cluster, state, command, &requester);
                self.submit_command(now, token, proposal);
            }
            Request::NodeStandby { node, on, force, wait } => {
                let command = writable_state(&self.cluster, &self.lease, &self.epoch)
                    .and_then(|state| standby_command((&self.dc, &self.cluster), state, node.as_deref(), on, force));
                let proposal = command
                    .map(|command| override_request(&mut self.requests, &self.cluster, command, wait, &requester));
                self.submit_command(now, token, proposal);
            }
            Request::Resource { action, name, wait } => {
                let command = writable_state(&self.cluster, &self.lease, &self.epoch)
                    .and_then(|state| resource_command(&self.cluster, state, action, &name));
                let proposal = command
                    .map(|command| override_request(&mut self.requests, &self.cluster, command, wait, &requester));
                self.submit_command(now, token, proposal);
            }
            Request::Move { name, from, to, wait } => {
                self.command_move(now, token, (name, from, to, wait), &requester);
            }
            Request::Drill { text } => announce_drill(context!(self, now), token, &text, &requester),
            Request::AsDrill { order } => self.handle_request(now, token, *order, format!("{requester}{DRILL_SUFFIX}")),
            Request::History { for_change } => self.answer_history(token, for_change),
            Request::CommitVersion { version, may_revert } => {
                let proposal = writable_state(&self.cluster, &self.lease, &self.epoch)
                    .and_then(|_| commit_version_request(&mut self.requests, &self.cluster, version, may_revert));
                self.submit_command(now, token, proposal);
            }
            Request::StopAll => self.command_stop_all(now, token, &requester),
            Request::Stop => {
                self.cluster.begin_shutdown(&mut self.fx, now, format!("hearth stop by {requester}"), Some(token))
            }
        }
    }

    fn answer_timeline(&mut self, token: u64, subject: Option<String>, last: Option<usize>, follow: bool) {
        let subject = subject.map(|name| event_subject(&self.cluster, &self.fx, name));
        let events = self.fx.events.select_events(subject.as_deref(), last);
        let events = events.iter().map(Into::into).collect();
        let dropped = self.fx.events.dropped_count();
        self.fx.reply(token, Reply::Timeline { events, dropped }, follow);
        if follow {
            self.requests.add_timeline_follower(token, subject, self.fx.events.newest_event_id());
        }
    }

    fn answer_history(&mut self, token: u64, for_change: bool) {
        let state = match self.cluster.cluster_state().filter(|_| !for_change) {
            Some(state) => Ok(state),
            None => writable_state(&self.cluster, &self.lease, &self.epoch),
        };
        let reply = state.map_or_else(|refusal| refusal, |state| history_reply(&self.cluster, &self.installer, state));
        self.fx.reply(token, reply, false);
    }

    fn command_promote(&mut self, now: Timestamp, token: u64, (resource, node): (&str, &str), by: &str) {
        let proposal = writable_state(&self.cluster, &self.lease, &self.epoch)
            .and_then(|state| promote_request(&mut self.requests, &self.cluster, state, (resource.into(), node), by));
        self.submit_command(now, token, proposal);
    }

    /// Handles `hearth stop --all`.
    fn command_stop_all(&mut self, now: Timestamp, token: u64, by: &str) {
        let by = format!("hearth stop --all by {by} on {}", self.cluster.local());
        self.cluster.begin_cluster_shutdown(&mut self.fx, now, by, Some(token));
    }

    /// Submits the entry of an accepted command, or replies with the refusal.
    fn submit_command(&mut self, now: Timestamp, token: u64, proposal: Result<CommandProposal, Reply>) {
        match proposal {
            Ok(proposal) => {
                self.requests.submit_command(context!(mut self, now), &mut self.agreement, token, proposal);
            }
            Err(refusal) => self.fx.reply(token, refusal, false),
        }
    }

    /// Moves groups away from this node (`hb_standby`), or to this node (`hb_takeover`).
    fn command_handover(
        &mut self,
        now: Timestamp,
        token: u64,
        (which, takeover, wait): (GroupSelector, bool, bool),
        by: &str,
    ) {
        let groups = writable_state(&self.cluster, &self.lease, &self.epoch)
            .and_then(|state| select_groups(&self.cluster, state, &which, !takeover));
        let groups = match groups {
            Ok(groups) => groups,
            Err(refusal) => return self.fx.reply(token, refusal, false),
        };

        if takeover && !groups.is_empty() && refused_as_witness(&self.cluster).is_some() {
            let deferred = DeferredTakeover { token, which, wait, by: by.to_owned(), deadline: now + PROPAGATION_TIME };
            return self.requests.defer_takeover(deferred);
        }

        let local = Some(self.cluster.local().clone());
        let (moves, kind) = match takeover {
            true => (MoveSpec { groups, to: local, away_from: None }, RequestKind::Takeover),
            false => (MoveSpec { groups, to: None, away_from: local }, RequestKind::Standby),
        };
        let label = RequestLabel { kind, requester: by };
        let proposal = move_request(&mut self.requests, &self.cluster, &self.dc, moves, label, wait);
        self.submit_command(now, token, proposal);
    }

    fn command_move(
        &mut self,
        now: Timestamp,
        token: u64,
        (name, from, to, wait): (Option<String>, Option<String>, Option<String>, bool),
        by: &str,
    ) {
        let moves = writable_state(&self.cluster, &self.lease, &self.epoch)
            .and_then(|state| resolve_move(&self.cluster, state, name.as_deref(), from.as_deref(), to));
        let proposal = moves.and_then(|moves| {
            let label = RequestLabel { kind: RequestKind::Move, requester: by };
            move_request(&mut self.requests, &self.cluster, &self.dc, moves, label, wait)
        });
        self.submit_command(now, token, proposal);
    }

    /// Handles `hearth clear [RESOURCE|NODE]`. A name that fits both means the node only while that is quarantined.
    fn command_clear(&mut self, now: Timestamp, token: u64, subject: Option<&str>, by: &str) {
        let node = subject.map(NodeName::new).filter(|node| self.cluster.config().cluster.nodes.contains(node));
        if let Some(node) = node.as_ref().filter(|node| self.dc.quarantine_reason(&self.cluster, node).is_some()) {
            return self.command_release(now, token, node.as_str(), by);
        }

        let proposal = writable_state(&self.cluster, &self.lease, &self.epoch).and_then(|state| {
            clear_request(&mut self.requests, &self.cluster, state, subject).map_err(|refusal| {
                let help = "name a group or resource, or omit the name to clear all failures";
                node.map_or(refusal, |node| refused(format!("{node} is not quarantined"), Some(help), false))
            })
        });
        // The attributes go first, so that the status is healthy when the command returns.
        if let Some((proposal, state)) = proposal.as_ref().ok().zip(self.cluster.cluster_state()) {
            self.resources.forget_failed_starts(state, now, &proposal.entry);
            self.resources.attributes_mut().submit_pending_changes(&mut self.cluster, &mut self.agreement, now);
        }
        let scope = subject.map(|name| format!(" of {name}")).unwrap_or_default();
        self.submit_command(
            now,
            token,
            proposal.map(|proposal| proposal.with_event("record", format!("clear the failures{scope}"), by)),
        );
    }

    /// Ends the quarantine of a node, or the hold on a resource.
    fn command_release(&mut self, now: Timestamp, token: u64, name: &str, by: &str) {
        let node = NodeName::new(name);
        if !self.cluster.config().cluster.nodes.contains(&node) {
            return self.command_clear(now, token, Some(name), by);
        }
        let proposal = writable_state(&self.cluster, &self.lease, &self.epoch)
            .and_then(|_| release_request(&mut self.requests, &self.cluster, self.dc.flap_damping(), now, node, by));
        self.submit_command(now, token, proposal);
    }

    /// Handles `hearth fence NODE`, or `hearth node confirm-off NODE` if `is_off` is true.
    fn command_fence_or_confirm_off(&mut self, now: Timestamp, (token, is_off): (u64, bool), name: &str, by: &str) {
        let (cluster, fx) = (&self.cluster, &mut self.fx);
        let silent_node = || resolve_silent_peer(&self.lease, cluster, now, name, is_off);
        let node = match cluster.disk_refusal().map_or_else(silent_node, Err) {
            Ok(node) => node,
            Err(refusal) => return fx.reply(token, refusal, false),
        };

        let result = match is_off {
            true => {
                self.cluster.members_mut().set_reported_off(&node, true);
                let cluster = &self.cluster;
                let overruled = self.epoch.overrule_replies(context!(self, now), &node, by);
                // The node that is waiting for an address may be another one.
                let message = PeerMessage::ConfirmedOff { node: node.clone(), by: by.to_owned() };
                for (peer, _) in cluster.members().peers().filter(|(_, peer)| peer.is_alive()) {
                    self.agreement.send_to(cluster, peer, &message);
                }
                match self.epoch.is_in_minority(cluster, &self.lease) {
                    true => Some(self.fencing.confirm_off_in_minority(context!(self, now), (token, &node), by)),
                    false => {
                        self.fencing.confirm_off(context!(self, now), &self.lease, (token, &node), (by, &overruled))
                    }
                }
            }
            false => Some(self.fencing.request_manual_fence(context!(self, now), token, node.clone(), by)),
        };

        // While another node may be alive, it may take over from this isolated one.
        let is_refused = matches!(result, Some(Err(Reply::Refused { .. })));
        let is_confirmed = |absent: &NodeName| *absent == node || self.fencing.is_confirmed_by_operator(absent);
        if is_off && !is_refused && self.cluster.absent_nodes().iter().all(is_confirmed) {
            self.lease.overrule_isolation(&self.cluster);
        }

        match result {
            Some(Ok(())) => {}
            Some(Err(refusal)) => self.fx.reply(token, refusal, false),
            None => {
                let proposal = writable_state(&self.cluster, &self.lease, &self.epoch).and_then(|_| {
                    crate::fencing::Fencing::confirm_off_request(&self.cluster, &mut self.requests, node, by)
                });
                self.submit_command(now, token, proposal);
            }
        }
    }

    /// Prepares `hearth node add` and `hearth node remove`.
    fn command_change_node_list(&mut self, now: Timestamp, token: u64, request: &Request, by: &str) {
        let change = parse_node_change(request);
        if let Some(reply) = change.as_ref().ok().and_then(|change| reply_if_already_listed(&self.cluster, change)) {
            return self.fx.reply(token, reply, false);
        }
        let state = writable_state(&self.cluster, &self.lease, &self.epoch);
        match change.and_then(|change| self.node_changes.validate_change(&self.cluster, state, change)) {
            Ok(change) => self.node_changes.begin_command(&mut self.fx, now, token, change, by),
            Err(refusal) => self.fx.reply(token, refusal, false),
        }
    }

    /// Replies to the commands that have completed, and updates the clients that follow the timeline or the status.
    pub(super) fn answer_pending_commands(&mut self, now: Timestamp) {
        for deferred in self.requests.take_deferred() {
            match refused_as_witness(&self.cluster) {
                None => self.command_handover(now, deferred.token, (deferred.which, true, deferred.wait), &deferred.by),
                Some(refusal) if now >= deferred.deadline => self.fx.reply(deferred.token, refusal, false),
                Some(_) => self.requests.defer_takeover(deferred),
            }
        }

        self.requests
            .answer_completed(context!(mut self, now), &mut self.agreement, |cluster| self.dc.live_view(cluster));
        let watchers = self.requests.update_followers(&mut self.fx, now);
        self.fx.out.extend(self.view().reply_with_status(now, &watchers, true));
    }

    /// Applies a reloaded, valid configuration. Changes to the resources are proposed to the cluster, and local
    /// settings take effect at once.
    pub(super) fn reconfigure(&mut self, now: Timestamp, config: Config, precedence: ReloadPrecedence) {
        let resources_before = self.cluster.digest().1;
        let removed_addresses = self.cluster.removed_node_addresses(&config.cluster.nodes);
        let before = self.cluster.replace_config(now, config);
        let resources_differ = self.cluster.digest().1 != resources_before;
        self.fx.boot_note_dirty = true;
        if !before.cluster.fencing.has_same_devices(&self.cluster.config().cluster.fencing) {
            self.fencing.handle_device_change(&mut self.cluster, &before.cluster.fencing.devices);
        }

        self.fx.events.record_cause(
            now,
            Severity::Info,
            "files-read",
            "record",
            "The configuration was reloaded.".to_owned(),
        );

        if before.cluster.nodes != self.cluster.config().cluster.nodes {
            self.on_node_list_changed(now, &before.cluster.nodes);
        }
        if before.cluster.heartbeat_paths != self.cluster.config().cluster.heartbeat_paths {
            self.cluster.on_paths_changed(&mut self.fx, now, &before.cluster.heartbeat_paths, &removed_addresses);
        }

        // The first configuration also sets the node list, so only the DC proposes it.
        let is_first = self.cluster.cluster_state().is_some_and(|state| state.node_order.is_empty());
        if precedence.should_propose_files(&self.cluster, resources_differ) && !is_first {
            let entry = self.cluster.configuration_with_agreed_nodes();
            if !self.agreement.submit_entries(&mut self.cluster, vec![entry]) {
                let text =
                    "The cluster has no quorum, so the new resources will be applied when quorum returns.".to_owned();
                self.fx.events.note(now, Severity::Warning, "files-wait", "record", text);
            }
        }

        if self.cluster.has_no_epoch() {
            self.resources.set_shadow_state(self.cluster.empty_shadow_state());
            self.fx.state_changed = true;
        }
    }

    /// Handles a change of the node list, and discards all state about the removed nodes.
    fn on_node_list_changed(&mut self, now: Timestamp, before: &[NodeName]) {
        let after = self.cluster.config().cluster.nodes.clone();
        self.cluster.on_node_list_changed(now, before);
        for name in before.iter().filter(|name| !after.contains(name)) {
            self.agreement.close_channel(name);
            self.epoch.forget_peer(name);
            self.dc.forget_node(name);
            self.merger.forget_peer(name);
        }

        let added = after.iter().filter(|name| !before.contains(name)).map(|name| format!("{name} was added"));
        let removed = before.iter().filter(|name| !after.contains(name)).map(|name| format!("{name} was removed"));
        let changed: Vec<String> = added.chain(removed).collect();
        let text = format!("The list of nodes changed here: {}.", changed.join(", "));
        self.fx.events.note(now, Severity::Info, "list-changed", self.cluster.local().clone(), text);

        self.dc.replan();
        self.fx.state_changed = true;
        self.fx.heartbeat_now = true;
    }
}
