//! Changes a node's configuration files, and makes its daemon reload them. The daemon may reject the change.

use crate::layout::ms;
use crate::mutant::Mutant;
use crate::queue::SimEvent;
use crate::world::Simulator;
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

    /// Schedules [`hearth_controller::Output::WriteResources`]. The text must be that of a variant.
    pub(crate) fn schedule_resources_write(&mut self, node: usize, id: u64, text: &str) {
        let Some(variant) = self.site.layout.crm.iter().rposition(|file| file.text == text) else { return };
        let host = &mut self.site.hosts[node];
        let (delay, incarnation) = (host.rng.duration(ms(2), ms(60)), host.incarnation);
        self.schedule(delay, SimEvent::WriteResourcesFile { node, incarnation, id, variant });
    }

    pub(crate) fn write_resources_file(&mut self, node: usize, (incarnation, id): (u64, u64), variant: usize) {
        if self.site.hosts[node].incarnation == incarnation && self.site.hosts[node].controller.is_some() {
            self.reload_variant(node, variant);
            let result = Ok(hearth_config::config_digests(&self.site.hosts[node].config).0);
            self.feed_input(node, Input::NodeListChanged { id, result });
        }
    }

    /// Writes this list of nodes to a node's ha.cf, and reloads its daemon.
    pub(crate) fn set_node_list(&mut self, node: usize, nodes: &[usize]) {
        let names = nodes.iter().map(|other| self.site.layout.names[*other].clone()).collect();
        self.write_node_list(node, names);
        self.reload_files(node);
    }

    fn write_node_list(&mut self, node: usize, names: Vec<NodeName>) {
        let cluster = &mut self.site.hosts[node].config.cluster;
        cluster.permits = self.site.layout.permits(names.len());
        cluster.unfenced_takeover = self.site.layout.written_unfenced_takeover(names.len());
        cluster.tiebreaker_disk = self.site.layout.tiebreaker_device(names.len());
        cluster.nodes = names;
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
        let refusal_reasons =
            running.map(|controller| controller.reload_refusal_reasons(now, &config)).unwrap_or_default();

        let name = self.site.name(node).to_owned();
        for reason in &refusal_reasons {
            self.add_to_timeline(format!("{name} keeps the list of before: {reason}"));
        }
        if refusal_reasons.is_empty() {
            let host = &mut self.site.hosts[node];
            host.adopt_node_list(self.site.now);
            host.path_links = self.site.layout.links_of_paths(node, &host.config.cluster.heartbeat_paths);
            self.reconfigure_duties(node);
            self.feed_input(node, Input::Installed { config: Box::new(config), precedence });
            self.configure_third_machine_probes(node);
        }
        refusal_reasons
    }

    /// Executes [`hearth_controller::Output::ChangeNodeList`] as the driver does.
    pub(crate) fn change_node_list(
        &mut self,
        node: usize,
        (incarnation, id): (u64, u64),
        change: &hearth_config::NodeListChange,
        commit: bool,
    ) {
        let host = &self.site.hosts[node];
        let Some(controller) = host.controller.as_ref().filter(|_| host.incarnation == incarnation) else { return };
        if !host.is_unfrozen() {
            // A frozen daemon does not read or write files.
            return self
                .schedule(ms(50), SimEvent::ChangeNodeList { node, incarnation, id, change: change.clone(), commit });
        }

        let mut config = host.config.clone();
        config.cluster.nodes = change.applied_to(&config.cluster.nodes);
        config.cluster.permits = self.site.layout.permits(config.cluster.nodes.len());
        config.cluster.unfenced_takeover = self.site.layout.written_unfenced_takeover(config.cluster.nodes.len());
        config.cluster.tiebreaker_disk = self.site.layout.tiebreaker_device(config.cluster.nodes.len());
        let mut refusal_reasons = controller.reload_refusal_reasons(host.clock.to_local(self.site.now), &config);
        if host.node_list != host.config.cluster.nodes {
            refusal_reasons.push("its files name others than its daemon has read".to_owned());
        }

        let result = match refusal_reasons.is_empty() {
            true => Ok(hearth_config::config_digests(&config).0),
            false => Err(refusal_reasons.join("; ")),
        };
        if commit && result.is_ok() {
            self.write_node_list(node, config.cluster.nodes);
            self.reload_files(node);
        }
        self.feed_input(node, Input::NodeListChanged { id, result });
    }
}
