//! Runs the health checks of anycast addresses (`everybody` lines), and adds or removes those addresses in the kernel.

use super::{TaskContext, TaskSet};
use futures_util::future::join_all;
use hearth_agents::node_check;
use hearth_config::Config;
use hearth_controller::AddressReport;
use hearth_duties::anycast::{self, AnycastLine, AnycastSettings, Loopback};
use hearth_net::AddressAgent;
use hearth_types::AddressSpec;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// The kernel's loopback addresses. Uses a separate address agent, so that these renewals never hold a lock that the
/// heartbeat thread needs.
#[derive(Clone)]
struct KernelLoopback(Arc<AddressAgent>);

impl Loopback for KernelLoopback {
    fn has_address(&self, address: &AddressSpec) -> bool {
        self.0.has_address(address).unwrap_or(false)
    }

    fn add(&mut self, address: &AddressSpec, lifetime: Duration) -> Result<(), String> {
        self.0.start(address, Some(lifetime), None).map_err(|error| format!("{error:#}"))
    }

    fn withdraw(&mut self, address: &AddressSpec) -> Result<(), String> {
        self.0.withdraw(address).map(drop).map_err(|error| format!("{error:#}"))
    }
}

/// The tasks of all `everybody` lines, one for each anycast address.
pub(super) struct AnycastTasks {
    kernel: Option<KernelLoopback>,
    selector: anycast::AnycastSelector,
    tasks: TaskSet<IpAddr, AnycastSettings>,
}

impl AnycastTasks {
    pub(super) fn new() -> AnycastTasks {
        AnycastTasks { kernel: None, selector: anycast::AnycastSelector::default(), tasks: TaskSet(BTreeMap::new()) }
    }

    /// Applies the configuration. Obsolete addresses are withdrawn before this returns, because the daemon may exit
    /// next.
    pub(super) fn apply_config(&mut self, context: &TaskContext, config: &Config, is_draining: bool) {
        let update = self.selector.compute_update(config, is_draining);
        update.reports.into_iter().for_each(|report| context.report(report));
        if update.lines.is_empty() && update.withdrawn.is_empty() && self.kernel.is_none() {
            return;
        }

        let kernel = match self.kernel.clone().map_or_else(|| AddressAgent::new().map(Arc::new).map(KernelLoopback), Ok)
        {
            Ok(kernel) => self.kernel.insert(kernel),
            Err(error) => {
                let report = |ip| AddressReport::Anycast { ip, reason: Some(error.to_string()), is_failure: true };
                return config.addressing.anycast_addresses().for_each(|ip| context.report(report(ip)));
            }
        };

        self.tasks.reconcile(update.lines, |_, settings| {
            tokio::spawn(maintain_anycast_address(context.clone(), kernel.clone(), settings.clone()))
        });
        for error in update.withdrawn.iter().filter_map(|address| kernel.withdraw(address).err()) {
            tracing::warn!("{error}");
        }
    }
}

/// Runs the checks of one `everybody` line and maintains its address until the future is dropped.
async fn maintain_anycast_address(context: TaskContext, mut kernel: KernelLoopback, settings: AnycastSettings) {
    let (sender, mut results) = mpsc::unbounded_channel();
    let checks = join_all(settings.line.checks.iter().enumerate().map(|(index, check)| {
        let sender = &sender;
        // The receiver lives as long as the checks.
        let report =
            move |result: anyhow::Result<()>| drop(sender.send((index, result.map_err(|error| format!("{error:#}")))));
        node_check::run_periodically(context.scripts.clone(), &check.attribute, check.schedule, report)
    }));

    let addresses = async {
        let mut line = AnycastLine::new(settings.clone());
        loop {
            line.sync_addresses(&mut kernel, crate::os::clock::now())
                .into_iter()
                .for_each(|report| context.report(report));
            if let Ok(Some((index, result))) = tokio::time::timeout(settings.renewal_period(), results.recv()).await {
                line.on_check_result(index, result);
            }
        }
    };
    tokio::join!(checks, addresses);
}
