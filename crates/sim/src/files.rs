//! The files of a machine change, and its daemon reads them if it has nothing against that.

use crate::layout::ms;
use crate::mutant::Mutant;
use crate::queue::What;
use crate::world::World;
use hearth_controller::{Input, Precedence};
use hearth_types::NodeName;
use std::time::Duration;

impl World {
    /// Replaces a node's files by those of a variant, and runs `hearth reload`. Where the daemon would warn that this undoes
    /// a newer change, the operator adds `--force`.
    pub(crate) fn reload(&mut self, node: usize, variant: usize) {
        self.load(node, variant, Precedence::UnlessOutdated);
    }

    /// Replaces a node's files by those of a variant, and has its daemon read them.
    pub(crate) fn load(&mut self, node: usize, variant: usize, precedence: Precedence) {
        let mut config = crate::site::configuration(&self.site.layout, node, variant, self.site.mutant);
        let machine = &mut self.site.machines[node];
        config.cluster.wire_version = machine.config.cluster.wire_version;
        config.cluster.timing.deadtime = machine.config.cluster.timing.deadtime;
        config.cluster.permits = machine.config.cluster.permits;
        config.cluster.tiebreaker_disk.clone_from(&machine.config.cluster.tiebreaker_disk);
        config.cluster.nodes.clone_from(&machine.config.cluster.nodes);
        machine.variant = variant;
        machine.config = config;
        if self.read_files_with(node, precedence).is_empty() {
            self.tell_homes(node);
        }
    }

    /// Changes the deadtime in a node's ha.cf, and reloads its daemon. The operator undoes an edit that is refused.
    pub(crate) fn set_deadtime(&mut self, node: usize, deadtime: Duration) {
        self.site.longest_deadtime = self.site.longest_deadtime.max(deadtime);
        let previous = std::mem::replace(&mut self.site.machines[node].config.cluster.timing.deadtime, deadtime);
        if !self.read_files(node).is_empty() {
            self.site.machines[node].config.cluster.timing.deadtime = previous;
        }
    }

    /// Schedules [`hearth_controller::Output::WriteResources`]. The text must be that of a variant.
    pub(crate) fn write_resources_soon(&mut self, node: usize, id: u64, text: &str) {
        let Some(variant) = self.site.layout.crm.iter().rposition(|file| file.text == text) else { return };
        let machine = &mut self.site.machines[node];
        let (delay, run) = (machine.rng.span(ms(2), ms(60)), machine.run);
        self.push(delay, What::WritesResources { node, run, id, variant });
    }

    pub(crate) fn write_resources(&mut self, node: usize, (run, id): (u64, u64), variant: usize) {
        if self.site.machines[node].run == run && self.site.machines[node].controller.is_some() {
            self.reload(node, variant);
            let result = Ok(hearth_config::digest(&self.site.machines[node].config).0);
            self.feed(node, Input::ListChanged { id, result });
        }
    }

    /// The files of a machine name just these.
    pub(crate) fn list(&mut self, node: usize, nodes: &[usize]) {
        let names = nodes.iter().map(|other| self.site.layout.names[*other].clone()).collect();
        self.write_list(node, names);
        self.read_files(node);
    }

    fn write_list(&mut self, node: usize, names: Vec<NodeName>) {
        let cluster = &mut self.site.machines[node].config.cluster;
        cluster.permits = self.site.layout.permits(names.len());
        cluster.tiebreaker_disk = self.site.layout.disk_of(names.len());
        cluster.nodes = names;
    }

    /// A daemon reads its files; one that has objections goes on by those of before.
    pub fn read_files(&mut self, node: usize) -> Vec<String> {
        self.read_files_with(node, Precedence::UnlessOutdated)
    }

    fn read_files_with(&mut self, node: usize, precedence: Precedence) -> Vec<String> {
        let machine = &self.site.machines[node];
        let config = machine.config.clone();
        let now = machine.clock.local(self.site.now);
        let running = machine.controller.as_ref().filter(|_| self.site.mutant != Some(Mutant::TakesOutUnasked));
        let objections = running.map(|it| it.objections(now, &config)).unwrap_or_default();
        let name = self.site.name(node).to_owned();
        for why in &objections {
            self.tell(format!("{name} keeps the list of before: {why}"));
        }
        if objections.is_empty() {
            let machine = &mut self.site.machines[node];
            machine.take_list(self.site.now);
            machine.media = self.site.layout.links_of(node, &machine.config.cluster.media);
            self.reconfigure_duties(node);
            self.feed(node, Input::Installed { config: Box::new(config), precedence });
        }
        objections
    }

    /// What the driver does with [`hearth_controller::Output::ChangeList`].
    pub(crate) fn change_list(
        &mut self,
        node: usize,
        (run, id): (u64, u64),
        change: &hearth_config::ListChange,
        commit: bool,
    ) {
        let machine = &self.site.machines[node];
        let Some(controller) = machine.controller.as_ref().filter(|_| machine.run == run) else { return };
        if !machine.stands() {
            // Nothing of a daemon that stands still reads or writes a file.
            return self.push(ms(50), What::ChangesList { node, run, id, change: change.clone(), commit });
        }
        let mut config = machine.config.clone();
        config.cluster.nodes = change.applied_to(&config.cluster.nodes);
        config.cluster.permits = self.site.layout.permits(config.cluster.nodes.len());
        config.cluster.tiebreaker_disk = self.site.layout.disk_of(config.cluster.nodes.len());
        let mut objections = controller.objections(machine.clock.local(self.site.now), &config);
        if machine.listed != machine.config.cluster.nodes {
            objections.push("its files name others than its daemon has read".to_owned());
        }
        let result = match objections.is_empty() {
            true => Ok(hearth_config::digest(&config).0),
            false => Err(objections.join("; ")),
        };
        if commit && result.is_ok() {
            self.write_list(node, config.cluster.nodes);
            self.read_files(node);
        }
        self.feed(node, Input::ListChanged { id, result });
    }
}
