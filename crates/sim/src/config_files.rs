//! Changes a node's configuration files, and makes its daemon reload them. The daemon may reject the change.

use crate::mutant::Mutant;
use crate::world::Simulator;
use hearth_config::Config;
use hearth_controller::{Input, ReloadPrecedence};
use hearth_types::NodeName;
use std::time::Duration;

impl Simulator {
    /// Replaces a node's configuration files with those of a variant, and runs `hearth reload`. If the daemon would
    /// warn that the reload undoes a newer change, the simulated operator adds `--force`.
    pub(crate) fn reload_variant(&mut self, node: usize, variant: usize) {
        self.load_variant(node, variant, ReloadPrecedence::UnlessOutdated);
    }

    /// Replaces a node's files by those of a variant, and has its daemon read them.
    pub(crate) fn load_variant(&mut self, node: usize, variant: usize, precedence: ReloadPrecedence) {
        let mut config = crate::site::node_config_with_mutant(&self.site.layout, node, variant, self.site.mutant);
        let host = &mut self.site.hosts[node];
        config.cluster.wire_version = host.config.cluster.wire_version;
        config.cluster.timing.deadtime = host.config.cluster.timing.deadtime;
        config.cluster.permits = host.config.cluster.permits;
        config.cluster.unfenced_takeover = host.config.cluster.unfenced_takeover;
        config.cluster.tiebreaker_disk.clone_from(&host.config.cluster.tiebreaker_disk);
        config.cluster.nodes.clone_from(&host.config.cluster.nodes);

        host.variant = variant;
        host.config = config;

        if self.reload_files_with(node, precedence).is_empty() {
            self.report_address_interfaces(node);
        }
    }

    /// Changes the deadtime in a node's ha.cf, and reloads its daemon. The operator undoes an edit that is refused.
    pub(crate) fn set_deadtime(&mut self, node: usize, deadtime: Duration) {
        self.site.longest_deadtime = self.site.longest_deadtime.max(deadtime);
        let previous = std::mem::replace(&mut self.site.hosts[node].config.cluster.timing.deadtime, deadtime);
        if !self.reload_files(node).is_empty() {
            self.site.hosts[node].config.cluster.timing.deadtime = previous;
        }
    }

    /// Writes this list of nodes to a node's ha.cf, and reloads its daemon.
    pub(crate) fn set_node_list(&mut self, node: usize, nodes: &[usize]) {
        let names = nodes.iter().map(|other| self.site.layout.names[*other].clone()).collect();
        self.write_node_list(node, names);
        self.reload_files(node);
    }

    pub(crate) fn write_node_list(&mut self, node: usize, names: Vec<NodeName>) {
        self.site.hosts[node].config = self.config_with_nodes(node, names);
    }

    /// Returns the configuration of a node with another list of nodes.
    pub(crate) fn config_with_nodes(&self, node: usize, names: Vec<NodeName>) -> Config {
        let mut config = self.site.hosts[node].config.clone();
        config.cluster.permits = self.site.layout.permits(names.len());
        config.cluster.unfenced_takeover = self.site.layout.written_unfenced_takeover(names.len());
        config.cluster.tiebreaker_disk = self.site.layout.tiebreaker_device(names.len());
        config.cluster.nodes = names;
        config
    }

    /// Makes the daemon reload its configuration files. Returns the reasons for which it rejects them, in which case it
    /// keeps its previous configuration.
    pub fn reload_files(&mut self, node: usize) -> Vec<String> {
        self.reload_files_with(node, ReloadPrecedence::UnlessOutdated)
    }

    fn reload_files_with(&mut self, node: usize, precedence: ReloadPrecedence) -> Vec<String> {
        let host = &self.site.hosts[node];
        let config = host.config.clone();
        let now = host.clock.to_local(self.site.now);
        let running = host.controller.as_ref().filter(|_| self.site.mutant != Some(Mutant::RemovesNodeUnchecked));
        let objections = running.map(|controller| controller.reload_refusal_reasons(now, &config)).unwrap_or_default();

        let name = self.site.name(node).to_owned();
        for reason in &objections {
            self.add_to_timeline(format!("{name} keeps the list of before: {reason}"));
        }
        if objections.is_empty() {
            let host = &mut self.site.hosts[node];
            host.adopt_node_list(self.site.now);
            host.path_links = self.site.layout.links_of_paths(node, &host.config.cluster.heartbeat_paths);
            self.reconfigure_duties(node);
            self.feed_input(node, Input::Installed { config: Box::new(config), precedence });
            self.configure_third_machine_probes(node);
        }
        objections
    }
}
