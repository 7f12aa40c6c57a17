//! What people order: each order goes to the part that knows about it, and what it comes to is decided and answered.

use crate::Severity;
use crate::admin::change_nodes::{addition, is_listed_already};
use crate::admin::maintenance::maintaining;
use crate::admin::move_groups::to_move;
use crate::admin::overrides::{overriding, resource_command, standby_command};
use crate::admin::release::releasing;
use crate::admin::review::Precedence;
use crate::admin::rewrite::{Rewrite, leaves_resources_to_dc};
use crate::admin::versions::{committing, history, require_wire_version};
use crate::admin::{
    KNOWN_WITHIN, Moves, changeable, chosen, clearing, failing_back, maintenance, moving, refused_as_witness,
    subject_named,
};
use crate::agreement::message::PeerMessage;
use crate::alerts::{announce_drill, order_trial};
use crate::effects::refused;
use crate::fencing::commands::other_that_is_silent;
use crate::node::Node;
use crate::requests::{Early, Wish};
use crate::resources::node_attributes;
use hearth_cib::{DRILL_SUFFIX, MOVE_PREFIX};
use hearth_config::{Config, ListChange};
use hearth_control::{Reply, Request, Which};
use hearth_types::{NodeName, Timestamp};
use std::time::Duration;

impl Node {
    /// Somebody asks or orders something.
    pub(super) fn take_request(&mut self, now: Timestamp, token: u64, request: Request, by: String) {
        match request {
            Request::Status => self.fx.out.extend(self.view().tell_status(now, &[token], false)),
            Request::State => self.fx.out.extend(self.view().tell_state(token)),
            Request::Watch => {
                self.fx.out.extend(self.view().tell_status(now, &[token], true));
                self.requests.watch(token);
            }
            Request::Standby { which, wait } => self.order_handover(now, token, (which, false, wait), &by),
            Request::Takeover { which, wait } => self.order_handover(now, token, (which, true, wait), &by),
            Request::Failback { wait } => {
                let wish = changeable(&self.cluster, &self.lease, &self.epoch)
                    .and_then(|record| failing_back(&mut self.requests, &self.cluster, &self.dc, record, wait, &by));
                self.order(now, token, wish);
            }
            Request::Timeline { last, subject, follow } => self.answer_timeline(token, subject, last, follow),
            Request::Why { resource } => self.fx.out.extend(self.view().tell_why(token, resource)),
            Request::Attribute { of, name, value, delay_ms } => {
                let delay = Duration::from_millis(delay_ms);
                self.resources.attributes_mut().take_attribute(
                    &self.cluster,
                    &mut self.agreement,
                    &mut self.fx,
                    now,
                    token,
                    node_attributes::Asked { of, name, value, delay },
                );
            }
            Request::Clear { resource } => self.order_clear(now, token, resource.as_deref(), &by),
            Request::Release { name } => self.order_release(now, token, &name, &by),
            Request::Reload { .. } | Request::Files { .. } => {
                // The driver reads files; it answers this one itself and never hands it on.
                self.fx.reply(token, refused("this hearthd has no configuration files".to_owned(), None, false), false);
            }
            Request::Fence { node } => self.order_off(now, (token, false), &node, &by),
            Request::FenceTest { node } => self.fencing.order_rehearsal(&self.cluster, &mut self.fx, now, token, &node),
            Request::FenceIdle { node } => {
                let record = changeable(&self.cluster, &self.lease, &self.epoch);
                let done = record.and_then(|record| {
                    self.fencing.fence_idle(&self.cluster, record, &mut self.fx, now, (token, &node), &by)
                });
                if let Err(answer) = done {
                    self.fx.reply(token, answer, false);
                }
            }
            Request::NodeAdd { node, ucast } => self.order_list(now, token, addition(&node, &ucast), &by),
            Request::NodeRemove { node } => {
                let change = ListChange::Remove { node: NodeName::new(&node), addresses: Vec::new() };
                self.order_list(now, token, Ok(change), &by);
            }
            Request::ConfirmOff { node } => self.order_off(now, (token, true), &node, &by),
            Request::AlertTest => order_trial(&mut self.fx, &self.cluster, now, token, &by),
            Request::Maintenance { on, name, since, since_ms } => {
                let asked = maintenance::Asked { begins: on, name, since, since_ms };
                let record = changeable(&self.cluster, &self.lease, &self.epoch);
                let wish = maintaining(&mut self.requests, &self.cluster, record, asked, &by);
                self.order(now, token, wish);
            }
            Request::NodeStandby { node, on, force, wait } => {
                let command = changeable(&self.cluster, &self.lease, &self.epoch)
                    .and_then(|record| standby_command((&self.dc, &self.cluster), record, node.as_deref(), on, force));
                let wish =
                    command.and_then(|command| overriding(&mut self.requests, &self.cluster, command, wait, &by));
                self.order(now, token, wish);
            }
            Request::Resource { action, name, wait } => {
                let command = changeable(&self.cluster, &self.lease, &self.epoch)
                    .and_then(|record| resource_command(&self.cluster, record, action, &name));
                let wish =
                    command.and_then(|command| overriding(&mut self.requests, &self.cluster, command, wait, &by));
                self.order(now, token, wish);
            }
            Request::Rewrite { before, text, previous } => {
                self.order_rewrite(now, token, Rewrite { before, text, previous, by })
            }
            Request::Move { name, from, to, wait } => {
                self.order_move_of(now, token, (name, from, to, wait), &by);
            }
            Request::Drill { text } => announce_drill(&mut self.fx, &self.cluster, now, token, &text, &by),
            Request::AsDrill { order } => self.take_request(now, token, *order, format!("{by}{DRILL_SUFFIX}")),
            Request::History { for_change } => self.answer_history(token, for_change),
            Request::CommitVersion { version, may_revert } => {
                let wish = changeable(&self.cluster, &self.lease, &self.epoch)
                    .and_then(|_| committing(&mut self.requests, &self.cluster, version, may_revert));
                self.order(now, token, wish);
            }
            Request::StopAll => self.stop_all(now, token, &by),
            Request::Stop => {
                self.cluster.begin_shutdown(&mut self.fx, now, format!("hearth stop by {by}"), Some(token))
            }
        }
    }

    fn answer_timeline(&mut self, token: u64, subject: Option<String>, last: Option<usize>, follow: bool) {
        let subject = subject.map(|name| subject_named(&self.cluster, &self.fx, name));
        let events = self.fx.events.select(subject.as_deref(), last);
        let events = events.iter().map(Into::into).collect();
        let dropped = self.fx.events.dropped();
        self.fx.reply(token, Reply::Timeline { events, dropped }, follow);
        if follow {
            self.requests.follow(token, subject, self.fx.events.newest());
        }
    }

    fn answer_history(&mut self, token: u64, for_change: bool) {
        let record = match self.cluster.record().filter(|_| !for_change) {
            Some(record) => Ok(record),
            None => changeable(&self.cluster, &self.lease, &self.epoch)
                .and_then(|record| require_wire_version(&self.cluster).map(|()| record)),
        };
        let reply = record.map_or_else(|refusal| refusal, |record| history(&self.cluster, record));
        self.fx.reply(token, reply, false);
    }

    /// `hearth stop --all`.
    fn stop_all(&mut self, now: Timestamp, token: u64, by: &str) {
        let has_peers = self.cluster.members().peers().any(|(_, peer)| peer.is_alive());
        if let Some(refusal) = require_wire_version(&self.cluster).err().filter(|_| has_peers) {
            return self.fx.reply(token, refusal, false);
        }
        let by = format!("hearth stop --all by {by} on {}", self.cluster.local());
        self.cluster.begin_cluster_shutdown(&mut self.fx, now, by, Some(token));
    }

    /// Has decided what came of an order, or says why nothing did.
    fn order(&mut self, now: Timestamp, token: u64, wish: Result<Wish, Reply>) {
        match wish {
            Ok(wish) => {
                self.requests.order(&mut self.cluster, &mut self.agreement, &mut self.fx, now, token, wish);
            }
            Err(answer) => self.fx.reply(token, answer, false),
        }
    }

    /// Groups of this node to the peer (standby), or of the peer to this node (takeover).
    fn order_handover(&mut self, now: Timestamp, token: u64, (which, takeover, wait): (Which, bool, bool), by: &str) {
        let groups = changeable(&self.cluster, &self.lease, &self.epoch)
            .and_then(|record| chosen(&self.cluster, record, &which, !takeover));
        let groups = match groups {
            Ok(groups) => groups,
            Err(answer) => return self.fx.reply(token, answer, false),
        };
        if takeover && !groups.is_empty() && refused_as_witness(&self.cluster).is_some() {
            let early = Early { token, which, wait, by: by.to_owned(), until: now + KNOWN_WITHIN };
            return self.requests.defer(early);
        }
        let local = Some(self.cluster.local().clone());
        let (moves, by) = match takeover {
            true => (Moves { groups, to: local, away_from: None }, format!("takeover by {by}")),
            false => (Moves { groups, to: None, away_from: local }, format!("standby by {by}")),
        };
        let wish = moving(&mut self.requests, &self.cluster, &self.dc, moves, by, wait);
        self.order(now, token, wish);
    }

    fn order_move_of(
        &mut self,
        now: Timestamp,
        token: u64,
        (name, from, to, wait): (Option<String>, Option<String>, Option<String>, bool),
        by: &str,
    ) {
        let moves = changeable(&self.cluster, &self.lease, &self.epoch)
            .and_then(|record| to_move(&self.cluster, record, name.as_deref(), from.as_deref(), to));
        let wish = moves.and_then(|moves| {
            moving(&mut self.requests, &self.cluster, &self.dc, moves, format!("{MOVE_PREFIX}{by}"), wait)
        });
        self.order(now, token, wish);
    }

    fn order_clear(&mut self, now: Timestamp, token: u64, subject: Option<&str>, by: &str) {
        let wish = changeable(&self.cluster, &self.lease, &self.epoch)
            .and_then(|record| clearing(&mut self.requests, &self.cluster, record, subject));
        let what = subject.map(|name| format!(" of {name}")).unwrap_or_default();
        self.order(now, token, wish.map(|wish| wish.told("record", &format!("clear the failures{what} by {by}"))));
    }

    /// `hearth release NODE|RESOURCE`.
    fn order_release(&mut self, now: Timestamp, token: u64, name: &str, by: &str) {
        let node = NodeName::new(name);
        if !self.cluster.config().cluster.nodes.contains(&node) {
            return self.order_clear(now, token, Some(name), by);
        }
        let wish = changeable(&self.cluster, &self.lease, &self.epoch)
            .and_then(|_| releasing(&mut self.requests, &self.cluster, self.dc.flaps(), now, node, by));
        self.order(now, token, wish);
    }

    /// `hearth fence NODE`, or `hearth node confirm-off NODE` if it `is_off`.
    fn order_off(&mut self, now: Timestamp, (token, is_off): (u64, bool), name: &str, by: &str) {
        let (cluster, fx) = (&self.cluster, &mut self.fx);
        let silent = || other_that_is_silent(&self.lease, cluster, now, name, is_off);
        let node = match cluster.refused_by_disk().map_or_else(silent, Err) {
            Ok(node) => node,
            Err(answer) => return fx.reply(token, answer, false),
        };
        let done = match is_off {
            true => {
                let overruled = self.epoch.overrule_replies(cluster, fx, now, &node, by);
                // The node that is waiting for an address may be another one.
                let message = PeerMessage::ConfirmedOff { node: node.clone(), by: by.to_owned() };
                for (peer, _) in cluster.members().peers().filter(|(_, peer)| peer.is_alive()) {
                    self.agreement.send_to(cluster, peer, &message);
                }
                self.fencing.take_word(cluster, &self.lease, fx, now, (token, &node), (by, &overruled))
            }
            false => Some(self.fencing.fence_by_hand(cluster, fx, now, token, node.clone(), by)),
        };
        match done {
            Some(Ok(())) => {}
            Some(Err(answer)) => self.fx.reply(token, answer, false),
            None => {
                let wish = changeable(&self.cluster, &self.lease, &self.epoch)
                    .and_then(|_| self.fencing.confirming(&self.cluster, &mut self.requests, node, by));
                self.order(now, token, wish);
            }
        }
    }

    /// `hearth node add` and `hearth node remove`.
    fn order_list(&mut self, now: Timestamp, token: u64, change: Result<ListChange, String>, by: &str) {
        if let Some(answer) = change.as_ref().ok().and_then(|change| is_listed_already(&self.cluster, change)) {
            return self.fx.reply(token, answer, false);
        }
        let record = changeable(&self.cluster, &self.lease, &self.epoch);
        let change = change.map_err(|why| refused(why, None, false));
        match change.and_then(|change| self.node_changes.may_list(&self.cluster, record, change)) {
            Ok(change) => self.node_changes.begin(&mut self.fx, now, token, change, by),
            Err(answer) => self.fx.reply(token, answer, false),
        }
    }

    /// `hearth configure load`: another text of resources.crm in place of that of digest `before`.
    fn order_rewrite(&mut self, now: Timestamp, token: u64, command: Rewrite) {
        let record = changeable(&self.cluster, &self.lease, &self.epoch);
        if let Err(answer) = self.rewriting.may_rewrite(&self.cluster, record, command.before, &command.text) {
            return self.fx.reply(token, answer, false);
        }
        let request = self.requests.next_request(&self.cluster);
        self.rewriting.begin(&mut self.cluster, &mut self.agreement, request, now, token, command);
    }

    /// Answers what has come to its end, and everybody who watches.
    pub(super) fn answer_orders(&mut self, now: Timestamp) {
        for early in self.requests.take_deferred() {
            match refused_as_witness(&self.cluster) {
                None => self.order_handover(now, early.token, (early.which, true, early.wait), &early.by),
                Some(answer) if now >= early.until => self.fx.reply(early.token, answer, false),
                Some(_) => self.requests.defer(early),
            }
        }
        self.requests
            .answer(&mut self.cluster, &mut self.agreement, &mut self.fx, now, |cluster| self.dc.alive(cluster));
        let watchers = self.requests.tell_followers(&mut self.fx, now);
        self.fx.out.extend(self.view().tell_status(now, &watchers, true));
    }

    /// The files were read again and are good: what is decided about goes to the record, the rest is taken at once.
    pub(super) fn reconfigure(&mut self, now: Timestamp, config: Config, precedence: Precedence) {
        let (resources_before, gone) = (self.cluster.digest().1, self.cluster.gone_addresses(&config.cluster.nodes));
        let before = self.cluster.replace_config(now, config);
        let resources_differ = self.cluster.digest().1 != resources_before;
        self.fx.volatile_dirty = true;
        if !before.cluster.fencing.has_devices_of(&self.cluster.config().cluster.fencing) {
            self.fencing.devices_changed(&mut self.cluster);
        }
        self.fx.events.record_cause(
            now,
            Severity::Info,
            "files-read",
            "record",
            "The configuration was reloaded.".to_owned(),
        );
        if before.cluster.nodes != self.cluster.config().cluster.nodes {
            self.change_list(now, &before.cluster.nodes);
        }
        if before.cluster.media != self.cluster.config().cluster.media {
            self.cluster.change_media(&mut self.fx, now, &before.cluster.media, &gone);
        }
        // The first files are the DC's matter: they also say who the nodes are.
        let is_first = self.cluster.record().is_some_and(|record| record.node_order.is_empty());
        if precedence.proposes(&self.cluster, resources_differ) && !is_first && !leaves_resources_to_dc(&self.cluster) {
            let entry = self.cluster.own_configuration();
            if !self.agreement.submit(&mut self.cluster, vec![entry]) {
                let text =
                    "The cluster has no quorum, so the new resources will be applied when quorum returns.".to_owned();
                self.fx.events.note(now, Severity::Warning, "files-wait", "record", text);
            }
        }
        if self.cluster.ledger().has_no_epoch() {
            self.resources.set_shadow(self.cluster.empty_shadow());
            self.fx.record_changed = true;
        }
    }

    /// The list of nodes is another one from now on: what was between this node and one that is gone is over.
    fn change_list(&mut self, now: Timestamp, before: &[NodeName]) {
        let after = self.cluster.config().cluster.nodes.clone();
        self.cluster.on_list_changed(now, before);
        for name in before.iter().filter(|name| !after.contains(name)) {
            self.agreement.close_channel(name);
            self.epoch.forget_peer(name);
            self.dc.forget_node(name);
            self.merger.forget_peer(name);
        }
        let new = after.iter().filter(|name| !before.contains(name)).map(|name| format!("{name} was added"));
        let gone = before.iter().filter(|name| !after.contains(name)).map(|name| format!("{name} was removed"));
        let changed: Vec<String> = new.chain(gone).collect();
        let text = format!("The list of nodes changed here: {}.", changed.join(", "));
        self.fx.events.note(now, Severity::Info, "list-changed", self.cluster.local().clone(), text);
        self.dc.replan();
        self.fx.record_changed = true;
        self.fx.beat_now = true;
    }
}
