//! Keeps the addresses of `everybody` lines on this node while its checks pass, with or without a quorum.
//!
//! Each address has a short kernel lifetime, so it disappears, and its route with it, if the daemon freezes or dies.

use super::{Context, Tasks, lifetime};
use futures_util::future::join_all;
use hearth_agents::node_check;
use hearth_config::{Anycast, Config};
use hearth_controller::AddressReport;
use hearth_net::{AddressAgent, ScopedIp, Snapshot};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The result of each check of a line; `None` until it has one.
type Results = Vec<Option<Result<(), String>>>;

/// The tasks of all lines.
pub(super) struct Lines {
    /// An agent of its own, so that these renewals never hold a lock that the heartbeat thread needs.
    agent: Option<Arc<AddressAgent>>,
    tasks: Tasks<IpAddr, (Anycast, Duration)>,
    /// The addresses that may be on this node.
    served: BTreeSet<ScopedIp>,
    is_draining: bool,
}

impl Lines {
    pub(super) fn new() -> Lines {
        Lines { agent: None, tasks: Tasks(BTreeMap::new()), served: BTreeSet::new(), is_draining: false }
    }

    /// Follows the configuration. Addresses that must go are gone when this returns, because the daemon may exit next.
    pub(super) fn update(&mut self, context: &Context, config: &Config, is_draining: bool) {
        let addressing = &config.addressing;
        if config.resources.is_witness(&config.cluster.local) || (addressing.anycast.is_empty() && self.agent.is_none())
        {
            return;
        }
        let withdrawn = |ip, reason: &str, is_failure| {
            context.report(AddressReport::Anycast { ip, reason: Some(reason.to_owned()), is_failure });
        };
        let agent = match self.agent.clone().map_or_else(|| AddressAgent::new().map(Arc::new), Ok) {
            Ok(agent) => self.agent.insert(agent),
            Err(error) => return addressing.anycast_addresses().for_each(|ip| withdrawn(ip, &error.to_string(), true)),
        };
        let lines = addressing.anycast.iter().filter(|_| !is_draining);
        let lines = lines.map(|line| (line.addresses[0].ip, (line.clone(), lifetime(config))));
        self.tasks.run(lines.collect(), |_, (line, lifetime)| {
            tokio::spawn(serve(context.clone(), agent.clone(), line.clone(), *lifetime))
        });
        let addresses = addressing.anycast.iter().flat_map(|line| &line.addresses);
        let served: BTreeSet<ScopedIp> = addresses.map(ScopedIp::from).filter(|_| !is_draining).collect();
        for error in self.served.difference(&served).filter_map(|ip| agent.withdraw(*ip).err()) {
            tracing::warn!("{error}");
        }
        self.served = served;
        if !std::mem::replace(&mut self.is_draining, is_draining) && is_draining {
            addressing.anycast_addresses().for_each(|ip| withdrawn(ip, "it is in standby or shutting down", false));
        }
    }
}

/// Runs the checks of one line, and adds, renews or withdraws its addresses.
async fn serve(context: Context, agent: Arc<AddressAgent>, line: Anycast, lifetime: Duration) {
    let (results, mut changes) = watch::channel::<Results>(vec![None; line.checks.len()]);
    let checks = join_all(line.checks.iter().enumerate().map(|(index, check)| {
        let results = &results;
        node_check::watch(context.scripts.clone(), &check.attribute, check.schedule, move |result| {
            let result = result.map_err(|reason| format!("{} fails: {reason}", check.attribute));
            results.send_modify(|all| all[index] = Some(result));
        })
    }));
    let addresses = async {
        let mut reported = BTreeMap::new();
        loop {
            let results = changes.borrow_and_update().clone();
            let failure = results.iter().flatten().find_map(|result| result.clone().err());
            let is_undecided = failure.is_none() && results.contains(&None);
            for address in &line.addresses {
                let ip = address.ip;
                // A restarted or reloaded daemon keeps what is here until the checks have results, so the route does not flap.
                if is_undecided && !Snapshot::read().is_ok_and(|all| all.holders(address).next().is_some()) {
                    continue;
                }
                let reason = match &failure {
                    None => agent.start(address, Some(lifetime), None).err(),
                    Some(reason) => Some(agent.withdraw(address).err().unwrap_or_else(|| reason.clone())),
                };
                if reported.insert(ip, reason.clone()) != Some(reason.clone()) {
                    context.report(AddressReport::Anycast { ip, is_failure: reason.is_some(), reason });
                }
            }
            let _ = tokio::time::timeout(lifetime / 4, changes.changed()).await;
        }
    };
    tokio::join!(checks, addresses);
}
