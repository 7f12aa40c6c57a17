//! Handles the requests on a director's socket, such as weight changes, and builds the view that operators see.

use super::DirectorProcess;
use crate::director::maintenance::parse_target;
use crate::director::weights::read_cluster_weights;
use crate::os::clock;
use anyhow::{Context, bail};
use hearth_api::{BalanceReply, BalanceRequest, BalanceView, RealServerState, RealServerView, VirtualServerView};
use hearth_director::balance::VirtualServer;
use hearth_director::{HealthState, Input, RealServerSelector, WeightOverrides};
use std::path::PathBuf;

impl DirectorProcess {
    /// Passes the weight overrides to the director. The maintenance directory takes precedence over operators' weights.
    pub(super) fn apply_weights(&mut self) {
        let mut weights = self.operator_weights.clone();
        weights.extend(self.maintenance_weights.clone());
        self.handle_input(Input::OverridesChanged(weights));
    }

    pub(super) async fn handle_request(
        &mut self,
        request: BalanceRequest,
        reply_tx: tokio::sync::oneshot::Sender<BalanceReply>,
    ) {
        let result = match request {
            BalanceRequest::Activate => self.activate().await,
            BalanceRequest::Deactivate => self.deactivate().await,
            BalanceRequest::Reload => self.reload().await,
            BalanceRequest::Weight { server, weight } => self.set_weight(&server, weight),
            BalanceRequest::Clear => {
                self.handle_input(Input::ResetHoldDowns);
                Ok("healthy real servers are getting connections again".into())
            }
            BalanceRequest::View => {
                // The client may have disconnected.
                return drop(reply_tx.send(BalanceReply::View { view: self.view() }));
            }
        };
        let _ = reply_tx.send(match result {
            Ok(text) => BalanceReply::Done { text },
            Err(error) => BalanceReply::Refused { reason: format!("{error:#}") },
        });
    }

    fn set_weight(&mut self, server: &str, weight: Option<u16>) -> anyhow::Result<String> {
        let selected =
            parse_target(server).with_context(|| format!("`{server}` is not a valid real server address"))?;
        let mut real_servers = self.director.servers().iter().flat_map(|server| &server.servers);
        if !real_servers.any(|real| selected.matches(real.address)) {
            bail!("{} has no real server {selected}", self.name);
        }

        let weights = self.weights_with([(selected, weight)]);
        self.save_weights(&weights).inspect_err(|error| tracing::error!("{selected} keeps its weight: {error:#}"))?;
        self.operator_weights = weights;
        self.apply_weights();

        Ok(match weight {
            None => format!("{selected} has its configured weight"),
            Some(0) => format!("{selected} gets no new connections"),
            Some(weight) => format!("{selected} has weight {weight}"),
        })
    }

    /// Returns the operators' weights after `changes`, in which `None` restores the configured weight.
    fn weights_with(&self, changes: impl IntoIterator<Item = (RealServerSelector, Option<u16>)>) -> WeightOverrides {
        let mut weights = self.operator_weights.clone();
        for (server, weight) in changes {
            match weight {
                Some(weight) => weights.insert(server, weight),
                None => weights.remove(&server),
            };
        }
        weights
    }

    /// Applies the weights that the cluster has set while this director was down, or lacked their real servers.
    pub(super) fn adopt_cluster_weights(&mut self) {
        let weights = self.weights_with(read_cluster_weights(&self.directories.run));
        if weights != self.operator_weights {
            if let Err(error) = self.save_weights(&weights) {
                tracing::warn!("{error:#}");
            }
            self.operator_weights = weights;
            self.apply_weights();
        }
    }

    fn weights_file(&self) -> PathBuf {
        self.directories.state.join(format!("director-{}", self.run_files.name()))
    }

    fn save_weights(&self, weights: &WeightOverrides) -> anyhow::Result<()> {
        let lines: String = weights.iter().map(|(target, weight)| format!("{target} {weight}\n")).collect();
        let saved = std::fs::write(self.weights_file(), lines);
        saved.with_context(|| format!("{} cannot be written", self.weights_file().display()))
    }

    pub(super) fn load_weights(&self) -> WeightOverrides {
        let text = std::fs::read_to_string(self.weights_file()).unwrap_or_default();
        let parse_line = |line: &str| {
            let (name, weight) = line.split_once(' ')?;
            Some((parse_target(name)?, weight.parse().ok()?))
        };
        text.lines().filter_map(parse_line).collect()
    }

    fn view(&self) -> BalanceView {
        let errors = self.config_error.iter().chain(&self.kernel_error).cloned().collect();
        BalanceView {
            file: self.name.clone(),
            is_owner: self.is_active,
            errors,
            events: self.reporter.events(),
            virtual_servers: self.director.servers().iter().map(|server| self.virtual_server_view(server)).collect(),
        }
    }

    fn virtual_server_view(&self, server: &VirtualServer) -> VirtualServerView {
        let now = clock::now();
        let real = |real: &hearth_director::balance::RealServer| {
            let (check_state, since, reason) = self.director.server_state(now, real);
            let operator_weight = self.director.weight_override(real);
            let state = match check_state {
                _ if operator_weight == Some(0) => RealServerState::Drained,
                HealthState::Up => RealServerState::Up,
                HealthState::Unchecked | HealthState::PresumedDown => RealServerState::Unchecked,
                HealthState::Down => RealServerState::Down,
                HealthState::HeldDown => RealServerState::Held,
            };
            RealServerView {
                address: real.address.to_string(),
                method: real.method.to_string(),
                weight: self.director.effective_weight(real),
                is_healthy: check_state == HealthState::Up,
                state,
                since_ms: since.as_millis() as u64,
                reason: matches!(state, RealServerState::Down | RealServerState::Held).then(|| reason.to_owned()),
                check: real.check.kind.to_string(),
            }
        };

        VirtualServerView {
            service: server.service.to_string(),
            scheduler: server.scheduler.clone(),
            real_servers: server.servers.iter().map(real).collect(),
            fallback: server.fallback.as_ref().map(|fallback| fallback.address.to_string()),
        }
    }
}
