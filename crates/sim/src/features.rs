//! Executes a [`FeatureAct`].

use crate::act::{FeatureAct, ProgramMode};
use crate::kernel::ActiveResource;
use crate::{Mutant, Simulator};
use hearth_api::Request;

impl Simulator {
    pub(crate) fn act_on_feature(&mut self, node: usize, act: &FeatureAct) {
        let (now, mutant) = (self.site.now, self.site.mutant);
        let programs = &mut self.site.hosts[node].programs;
        match act {
            FeatureAct::Check(name, true) => _ = programs.failing_checks.remove(name),
            FeatureAct::Check(name, false) => _ = programs.failing_checks.entry(name.clone()).or_insert(now),
            FeatureAct::Provider(mode) => {
                programs.provider = *mode;
                programs.provider_has_failed |= *mode != ProgramMode::Works;
            }
            FeatureAct::Hook(mode) => programs.hook = *mode,
            FeatureAct::Move(group, to) => {
                let to = Some(self.site.name(*to).to_owned());
                self.request(node, Request::Move { name: Some(group.clone()), from: None, to, wait: true });
            }
            FeatureAct::NodeStandby(target, on) => {
                let target = Some(self.site.name(*target).to_owned());
                self.request(node, Request::NodeStandby { node: target, on: *on, force: false, wait: true });
            }
            FeatureAct::StopAll => _ = self.request(node, Request::StopAll),
            FeatureAct::Apply(variant) => self.apply_variant(node, *variant),
            FeatureAct::Adopt => {
                self.power_on(node);
                self.site.hosts[node].adopts = mutant != Some(Mutant::IgnoresAdoption);
                self.site.hosts[node].had_other_manager = true;
            }
            FeatureAct::StallReplication(is_stalled) => self.site.servers[node].is_stalled = *is_stalled,
            FeatureAct::Promote(target) => {
                let (resource, target) = (crate::database::DATABASE.into(), self.site.name(*target).to_owned());
                self.request(node, Request::Promote { resource, node: target });
            }
            FeatureAct::Rebuild => self.site.rebuild_replica(node),
            FeatureAct::LeaveRunning(group) => self.leave_running(node, group),
        }
    }

    /// Starts the resources of a group without the daemon's knowledge, as if another cluster manager had left them
    /// running.
    fn leave_running(&mut self, node: usize, group: &str) {
        let host = &mut self.site.hosts[node];
        let Some(group) = host.config.resources.group(&group.into()).filter(|_| host.powered) else { return };
        for spec in &group.resources {
            host.kernel.running.insert(spec.id.clone(), ActiveResource { spec: spec.clone(), expires: None });
            if let Some(provider) = host.config.addressing.providers.get(&spec.id) {
                self.site.provider_assignments.insert(provider.address.ip, node);
            }
        }
    }
}

impl Mutant {
    /// Returns the request as a daemon with this defect understands it.
    pub(crate) fn distort_request(self, mut request: Request) -> Request {
        match (self, &mut request) {
            (Mutant::MovesNothing, Request::Move { .. }) => return Request::Drill { text: "nothing moves".into() },
            (Mutant::IgnoresStandby, Request::NodeStandby { on, .. }) => *on = false,
            (Mutant::StopsOneNode, Request::StopAll) => return Request::Stop,
            _ => {}
        }
        request
    }
}
