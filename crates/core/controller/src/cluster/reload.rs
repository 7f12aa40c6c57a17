//! Replaces the configuration of a running node.

use super::Cluster;
use crate::cluster::node_list::{founding_nodes, member_params};
use hearth_config::Config;
use hearth_types::{NodeName, Timestamp};

impl Cluster {
    /// Installs a new configuration, and returns the previous one.
    pub(crate) fn replace_config(&mut self, now: Timestamp, config: Config) -> Config {
        self.digest = hearth_config::config_digests(&config);
        self.connectivity.reconfigure(&config, self.digest.1);
        if self.connectivity.scripts.uses_portable_digest {
            self.digest.1 = self.connectivity.scripts.portable_digest;
        }

        let before = std::mem::replace(&mut self.config, config);
        // The previous timeouts apply until the fence agents of the new configuration have reported theirs.
        self.config.cluster.fencing.recommended_timeouts = before.cluster.fencing.recommended_timeouts.clone();

        self.members.reconfigure(member_params(&self.config, self.incarnation));
        self.replica.reconfigure(founding_nodes(&self.config), self.digest.0);
        self.next_keepalive_at = now;
        before
    }

    /// Discards the state of the nodes that a reload has removed from the node list. `before` is the previous list.
    pub(crate) fn on_node_list_changed(&mut self, now: Timestamp, before: &[NodeName]) {
        let after = &self.config.cluster.nodes;
        self.unlisted.changed_at = now;
        if after.len() == 2 {
            // The cluster has become a pair. A peer's silence while the majority rules applied must not justify a
            // takeover under the rules of a pair.
            self.members.restart_silence_timers(now);
        }
        for name in before.iter().filter(|name| !after.contains(name)) {
            self.leaving.remove(name);
            self.peer_addresses.remove(name);
            self.wire_versions.forget_peer(name);
        }
    }

    /// Records the timeouts that the metadata of the fence agents advise.
    pub(crate) fn set_advised_timeouts(
        &mut self,
        advised: std::collections::BTreeMap<String, hearth_config::ActionTimeouts>,
    ) {
        self.config.cluster.fencing.recommended_timeouts = advised;
    }
}
