//! What people order of a director, and what they are shown.

use super::Process;
use crate::clock;
use hearth_control::{BalanceReply, BalanceRequest, BalanceView, RealState, RealView, VirtualView};
use hearth_director::balance::VirtualServer;
use hearth_director::{Input, Orders, State, Target};
use std::net::SocketAddr;
use std::path::PathBuf;

impl Process {
    pub(super) fn order(&mut self) {
        let mut orders = self.orders.clone();
        orders.extend(self.maintained.clone());
        self.input(Input::Ordered(orders));
    }

    pub(super) async fn answer(&mut self, request: BalanceRequest, answer: tokio::sync::oneshot::Sender<BalanceReply>) {
        let result = match request {
            BalanceRequest::Own => self.start().await,
            BalanceRequest::Watch => self.stop().await,
            BalanceRequest::Reload => self.reload().await,
            BalanceRequest::Weight { server, weight } => self.weigh(&server, weight),
            BalanceRequest::Clear => {
                self.input(Input::Forgiven);
                Ok("healthy real servers are getting connections again".into())
            }
            BalanceRequest::View => {
                // Who asked may have hung up.
                return drop(answer.send(BalanceReply::View { view: self.view() }));
            }
        };
        let _ = answer.send(match result {
            Ok(text) => BalanceReply::Done { text },
            Err(reason) => BalanceReply::Refused { reason },
        });
    }

    fn weigh(&mut self, server: &str, weight: Option<u16>) -> Result<String, String> {
        let wanted = target(server).ok_or_else(|| format!("`{server}` is not a valid real server address"))?;
        let is_it =
            |address: SocketAddr| wanted.ip == address.ip() && wanted.port.is_none_or(|port| port == address.port());
        let mut all = self.director.servers().iter().flat_map(|server| &server.servers);
        if !all.any(|real| is_it(real.address)) {
            return Err(format!("{} has no real server {wanted}", self.name));
        }
        match weight {
            Some(weight) => self.orders.insert(wanted, weight),
            None => self.orders.remove(&wanted),
        };
        self.save_orders()?;
        self.order();
        Ok(match weight {
            None => format!("{wanted} has its configured weight"),
            Some(0) => format!("{wanted} gets no new connections"),
            Some(weight) => format!("{wanted} has weight {weight}"),
        })
    }

    fn orders_file(&self) -> PathBuf {
        self.folders.state.join(format!("director-{}", self.place.name()))
    }

    fn save_orders(&self) -> Result<(), String> {
        let lines: String = self.orders.iter().map(|(target, weight)| format!("{target} {weight}\n")).collect();
        let saved = std::fs::write(self.orders_file(), lines);
        saved.map_err(|error| format!("{} cannot be written: {error}", self.orders_file().display()))
    }

    pub(super) fn saved_orders(&self) -> Orders {
        let text = std::fs::read_to_string(self.orders_file()).unwrap_or_default();
        let read = |line: &str| {
            let (name, weight) = line.split_once(' ')?;
            Some((target(name)?, weight.parse().ok()?))
        };
        text.lines().filter_map(read).collect()
    }

    fn view(&self) -> BalanceView {
        let trouble = self.unread.iter().chain(&self.refused).cloned().collect();
        BalanceView {
            file: self.name.clone(),
            owns: self.is_active,
            trouble,
            events: self.news.events(),
            virtual_servers: self.director.servers().iter().map(|server| self.view_of(server)).collect(),
        }
    }

    fn view_of(&self, server: &VirtualServer) -> VirtualView {
        let now = clock::now();
        let real = |real: &hearth_director::balance::RealServer| {
            let (state_of_check, since, reason) = self.director.state(now, real);
            let ordered = self.director.ordered(real);
            let state = match state_of_check {
                _ if ordered == Some(0) => RealState::Drained,
                State::Up => RealState::Up,
                State::New | State::Doubted => RealState::Unchecked,
                State::Down => RealState::Down,
                State::Held => RealState::Held,
            };
            RealView {
                address: real.address.to_string(),
                method: real.method.to_string(),
                weight: self.director.weight(real),
                answers: state_of_check == State::Up,
                state,
                since_ms: since.as_millis() as u64,
                reason: matches!(state, RealState::Down | RealState::Held).then(|| reason.to_owned()),
                check: real.check.question.to_string(),
            }
        };
        VirtualView {
            service: server.service.to_string(),
            scheduler: server.scheduler.clone(),
            real_servers: server.servers.iter().map(real).collect(),
            fallback: server.fallback.as_ref().map(|last| last.address.to_string()),
        }
    }
}

/// `ADDRESS`, `ADDRESS:PORT` or `[ADDRESS]:PORT`.
pub(in crate::director) fn target(name: &str) -> Option<Target> {
    let whole = name.parse::<SocketAddr>().map(|address| Target { ip: address.ip(), port: Some(address.port()) });
    let ip = || name.trim_matches(['[', ']']).parse().ok().map(|ip| Target { ip, port: None });
    whole.ok().or_else(ip)
}
