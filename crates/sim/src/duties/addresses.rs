//! Calls providers, and serves anycast addresses.

use crate::act::ProgramMode;
use crate::check::Observation;
use crate::duty_state::{AnycastTask, CheckRunner, ProviderResponse, SimulatedLoopback};
use crate::layout::ms;
use crate::queue::SimEvent;
use crate::{Mutant, Simulator};
use hearth_controller::{AddressReport, Input, ProviderState};
use hearth_duties::anycast::AnycastLine;
use hearth_duties::provider::{ProviderCall, ProviderClient, required_clients};
use hearth_types::ResourceId;
use hearth_types::address::AddressLocation;
use std::net::IpAddr;

impl Simulator {
    /// Starts and ends tasks after the duties or the files have changed.
    pub(super) fn update_addresses(&mut self, node: usize) {
        let (now, host) = (self.site.now, &mut self.site.hosts[node]);
        let Some(config) = host.controller.as_ref().map(|controller| controller.config()) else { return };
        let (local_now, duties, worker) = (host.local_time(now), &host.driver.duties, &mut host.driver.addresses);

        let wanted = required_clients(config, duties);
        worker.clients.retain(|id, (client, _)| wanted.get(id) == Some(client.settings()));
        for (id, settings) in wanted {
            let create = |id: &ResourceId| {
                (ProviderClient::new(id.clone(), settings, &worker.new_addresses, duties, local_now), None)
            };
            worker.clients.entry(id).or_insert_with_key(create);
        }
        worker.new_addresses.on_duties(duties);

        let update = worker
            .anycast_selector
            .compute_update(config, duties.is_draining && self.site.mutant != Some(Mutant::NeverDrains));
        worker.anycast.retain(|ip, task| update.lines.get(ip) == Some(task.line.settings()));
        for (ip, settings) in update.lines {
            let checks = settings.line.checks.iter().map(|check| CheckRunner::new(check.schedule, now)).collect();
            worker.anycast.entry(ip).or_insert(AnycastTask { line: AnycastLine::new(settings), checks, renew_at: now });
        }
        host.kernel.anycast.retain(|ip, _| update.withdrawn.iter().all(|address| address.ip != *ip));
        self.deliver_address_reports(node, update.reports);
    }

    pub(super) fn serve_anycast(&mut self, node: usize) {
        let (now, host) = (self.site.now, &mut self.site.hosts[node]);
        let mut reports = Vec::new();
        for task in host.driver.addresses.anycast.values_mut() {
            for (index, runner) in task.checks.iter_mut().enumerate() {
                let name = &task.line.settings().line.checks[index].attribute;
                if let Some(result) = runner.poll(name, &host.programs, now) {
                    task.line.on_check_result(index, result);
                    task.renew_at = now;
                }
            }
            if now >= task.renew_at {
                task.renew_at = now + task.line.settings().renewal_period();
                reports.extend(
                    task.line.sync_addresses(&mut SimulatedLoopback { addresses: &mut host.kernel.anycast, now }, now),
                );
            }
        }
        self.deliver_address_reports(node, reports);
    }

    pub(super) fn call_providers(&mut self, node: usize) {
        let host = &mut self.site.hosts[node];
        let (local_now, duties) = (host.local_time(self.site.now), &host.driver.duties);
        let worker = &mut host.driver.addresses;
        let has_lease = local_now < worker.lease_end;

        let (mut reports, mut calls) = (Vec::new(), Vec::new());
        for (id, (client, response)) in &mut worker.clients {
            match response.take() {
                Some(ProviderResponse::Query(result)) => client.on_query_result(result, local_now),
                Some(ProviderResponse::Request(result)) => client.on_request_result(result, local_now),
                None => {}
            }
            reports.extend(client.take_reports(local_now));
            let ip = client.settings().provider.address.ip;
            calls.extend(client.next_call(duties, has_lease, local_now).map(|call| (id.clone(), ip, call)));
        }

        for (id, ip, call) in calls {
            let response = self.answer_as_provider(node, &id, ip, call);
            self.site.hosts[node].driver.addresses.clients.entry(id).and_modify(|entry| entry.1 = Some(response));
        }
        self.deliver_address_reports(node, reports);
    }

    /// Returns the provider's response. A node reaches the provider over its first network.
    fn answer_as_provider(&mut self, node: usize, id: &ResourceId, ip: IpAddr, call: ProviderCall) -> ProviderResponse {
        if call == ProviderCall::Where && self.site.mutant == Some(Mutant::StandbyRequestsAddress) {
            self.answer_as_provider(node, id, ip, ProviderCall::Take);
        }

        let host = &self.site.hosts[node];
        let mode = if host.forwards(0) { host.programs.provider } else { ProgramMode::Fails };
        let assumes_assignment = self.site.mutant == Some(Mutant::NeverRequestsAddress);
        match (call, mode) {
            (ProviderCall::Where, ProgramMode::Fails) => ProviderResponse::Query(Err("503".into())),
            (ProviderCall::Where, _) => ProviderResponse::Query(Ok(match self.site.provider_assignments.get(&ip) {
                holder if holder == Some(&node) || assumes_assignment => AddressLocation::Here,
                Some(_) => AddressLocation::Elsewhere,
                None => AddressLocation::Nowhere,
            })),
            (ProviderCall::Take, ProgramMode::Fails | ProgramMode::ReadOnly) => {
                ProviderResponse::Request(Err("403".into()))
            }
            (ProviderCall::Take, _) if assumes_assignment => ProviderResponse::Request(Ok(())),
            (ProviderCall::Take, _) => {
                self.add_to_timeline(format!("{} requests {ip} from the provider", self.site.name(node)));
                self.observe(&Observation::AddressRequested { node, resource: id });
                let delay = if mode == ProgramMode::Slow { ms(800) } else { ms(10) };
                self.schedule(delay, SimEvent::AddressArrives { ip, node });
                ProviderResponse::Request(Ok(()))
            }
        }
    }

    fn deliver_address_reports(&mut self, node: usize, reports: Vec<AddressReport>) {
        for report in reports {
            let is_overdue = matches!(report, AddressReport::Provider { state: ProviderState::Overdue(_), .. });
            let is_hidden = is_overdue && self.site.mutant == Some(Mutant::HidesOverdue);
            if !is_hidden && !self.site.hosts[node].halted {
                self.feed_input(node, Input::Address(report));
            }
        }
    }
}
