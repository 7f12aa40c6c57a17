//! Runs the checks of `everybody` lines, and changes their addresses in the kernel.

use super::{Context, Tasks};
use futures_util::future::join_all;
use hearth_agents::node_check;
use hearth_config::Config;
use hearth_controller::AddressReport;
use hearth_duties::anycast::{self, Line, Loopback, Settings};
use hearth_net::{AddressAgent, Snapshot};
use hearth_types::AddressSpec;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// An agent of its own, so that these renewals never hold a lock that the heartbeat thread needs.
#[derive(Clone)]
struct Kernel(Arc<AddressAgent>);

impl Loopback for Kernel {
    fn has(&self, address: &AddressSpec) -> bool {
        Snapshot::read().is_ok_and(|all| all.holders(address).next().is_some())
    }

    fn add(&mut self, address: &AddressSpec, lifetime: Duration) -> Result<(), String> {
        self.0.start(address, Some(lifetime), None).map(drop)
    }

    fn withdraw(&mut self, address: &AddressSpec) -> Result<(), String> {
        self.0.withdraw(address).map(drop)
    }
}

/// The tasks of all lines.
pub(super) struct Lines {
    kernel: Option<Kernel>,
    lines: anycast::Lines,
    tasks: Tasks<IpAddr, Settings>,
}

impl Lines {
    pub(super) fn new() -> Lines {
        Lines { kernel: None, lines: anycast::Lines::default(), tasks: Tasks(BTreeMap::new()) }
    }

    /// Follows the configuration. Addresses that must go are gone when this returns, because the daemon may exit next.
    pub(super) fn update(&mut self, context: &Context, config: &Config, is_draining: bool) {
        let update = self.lines.update(config, is_draining);
        update.reports.into_iter().for_each(|report| context.report(report));
        if update.lines.is_empty() && update.withdrawn.is_empty() && self.kernel.is_none() {
            return;
        }

        let kernel = match self.kernel.clone().map_or_else(|| AddressAgent::new().map(Arc::new).map(Kernel), Ok) {
            Ok(kernel) => self.kernel.insert(kernel),
            Err(error) => {
                let report = |ip| AddressReport::Anycast { ip, reason: Some(error.to_string()), is_failure: true };
                return config.addressing.anycast_addresses().for_each(|ip| context.report(report(ip)));
            }
        };
        self.tasks
            .run(update.lines, |_, settings| tokio::spawn(serve(context.clone(), kernel.clone(), settings.clone())));
        for error in update.withdrawn.iter().filter_map(|address| kernel.withdraw(address).err()) {
            tracing::warn!("{error}");
        }
    }
}

/// Runs one line until the future is dropped.
async fn serve(context: Context, mut kernel: Kernel, settings: Settings) {
    let (sender, mut results) = mpsc::unbounded_channel();
    let checks = join_all(settings.line.checks.iter().enumerate().map(|(index, check)| {
        let sender = &sender;
        // The receiver lives as long as the checks.
        let report = move |result| drop(sender.send((index, result)));
        node_check::watch(context.scripts.clone(), &check.attribute, check.schedule, report)
    }));
    let addresses = async {
        let mut line = Line::new(settings.clone());
        loop {
            line.apply(&mut kernel).into_iter().for_each(|report| context.report(report));
            if let Ok(Some((index, result))) = tokio::time::timeout(settings.renewal_period(), results.recv()).await {
                line.on_check(index, result);
            }
        }
    };
    tokio::join!(checks, addresses);
}
