//! The driver's part of `hearth node add` and `hearth node remove`: it commits the new list as a configuration version, and
//! waits until the online nodes have installed it.

use crate::Simulator;
use crate::layout::ms;
use crate::queue::SimEvent;
use hearth_api::{Reply, Request};
use hearth_config::NodeListChange;
use hearth_types::{NodeName, Timestamp, VersionKind};
use std::time::Duration;

/// The time that the nodes may take to install the version, as in the daemon.
const INSTALL_TIMEOUT: Duration = ms(30_000);
const POLL_INTERVAL: Duration = ms(20);

/// A command that the controller has accepted, and that the driver is carrying out.
#[derive(Clone, Debug)]
pub struct NodeListTransaction {
    node: usize,
    incarnation: u64,
    token: u64,
    change: NodeListChange,
    started_at: Timestamp,
    submitted: Option<SubmittedVersion>,
}

/// The version with the new list, which the driver has passed to the controller.
#[derive(Clone, Debug)]
struct SubmittedVersion {
    id: u64,
    /// The token of the request that commits the version.
    token: u64,
    /// The nodes that must install the version.
    online: Vec<usize>,
}

impl Simulator {
    /// Handles [`Reply::NodesPrepared`].
    pub(crate) fn begin_node_list_change(&mut self, node: usize, token: u64, json: &str) {
        let change = serde_json::from_str(json).expect("the controller has serialised the change");
        let (incarnation, started_at) = (self.site.hosts[node].incarnation, self.site.now);
        let transaction = NodeListTransaction { node, incarnation, token, change, started_at, submitted: None };
        self.schedule(ms(3), SimEvent::ChangeNodeList(Box::new(transaction)));
    }

    pub(crate) fn advance_node_list_change(&mut self, mut transaction: NodeListTransaction) {
        let host = &self.site.hosts[transaction.node];
        if host.incarnation != transaction.incarnation || host.controller.is_none() {
            return;
        }
        let reply = match &transaction.submitted {
            _ if !host.is_unfrozen() => None,
            Some(version) => self.final_reply(&transaction, version),
            None => self.commit_node_list(&mut transaction).err().map(|reason| Reply::Failed { reason, help: None }),
        };
        match reply {
            Some(reply) => self.handle_reply(transaction.node, transaction.token, reply, false),
            None => self.schedule(POLL_INTERVAL, SimEvent::ChangeNodeList(Box::new(transaction))),
        }
    }

    /// Submits the version, if every online node would load it.
    fn commit_node_list(&mut self, transaction: &mut NodeListTransaction) -> Result<(), String> {
        let node = transaction.node;
        let (history, online) = self.open_cluster(node)?;
        let host = &self.site.hosts[node];
        let (names, variant) = (transaction.change.applied_to(&host.config.cluster.nodes), host.variant);
        let is_edited =
            |other: &usize| self.site.hosts[*other].node_list != self.site.hosts[*other].config.cluster.nodes;
        if !history.is_current || online.iter().any(is_edited) {
            return Err("the files differ from the running configuration".to_owned());
        }
        online.iter().find_map(|other| self.node_list_refusal(*other, &names)).map_or(Ok(()), Err)?;

        let number = history.versions.last().map_or(1, |latest| latest.number + 1);
        let version = self.store_version(node, &online, number, VersionKind::Applied, variant);
        self.site.node_lists.insert(version.id, names);
        let (id, token) = (version.id, self.request(node, Request::CommitVersion { version, may_revert: false }));
        transaction.submitted = Some(SubmittedVersion { id, token, online });
        Ok(())
    }

    /// Returns the reply to the command, or `None` while the nodes are still installing the version.
    fn final_reply(&self, transaction: &NodeListTransaction, version: &SubmittedVersion) -> Option<Reply> {
        let NodeListTransaction { node, change, started_at, .. } = transaction;
        let SubmittedVersion { id, token, online } = version;
        let (names, waited) = (&self.site.node_lists[id], self.site.now.since(*started_at));
        let state = self.site.hosts[*node].controller.as_ref()?.cluster_state();
        let history = || state.into_iter().flat_map(|state| &state.versions.history);
        let is_committed = self.site.commands.get(token).is_some_and(|command| command.done);
        if is_committed && history().all(|version| version.id != *id) {
            return Some(Reply::Failed { reason: "another change has overtaken this one".to_owned(), help: None });
        }

        // A slow node skips a version that a later one has replaced.
        let is_replaced = history().skip_while(|version| version.id != *id).skip(1).any(|it| it.kind.is_installed());
        let is_installed = online.iter().all(|other| self.site.hosts[*other].versions.installed_id == Some(*id));
        let is_gone = state.is_some_and(|state| state.node_order.iter().all(|member| names.contains(member)));
        if is_gone && (is_installed || is_replaced) {
            return Some(hearth_controller::node_change_reply(change, names, waited.as_millis() as u64));
        }
        (waited >= INSTALL_TIMEOUT)
            .then(|| Reply::Failed { reason: "the version is not installed".to_owned(), help: None })
    }

    /// Returns why the daemon of `node` would not load an ha.cf with these nodes.
    pub(crate) fn node_list_refusal(&self, node: usize, names: &[NodeName]) -> Option<String> {
        if !names.contains(&self.site.layout.names[node]) {
            return Some("ha.cf does not list this node".to_owned());
        }
        let (host, config) = (&self.site.hosts[node], self.config_with_nodes(node, names.to_vec()));
        host.controller.as_ref()?.reload_refusal_reasons(host.clock.to_local(self.site.now), &config).pop()
    }
}
