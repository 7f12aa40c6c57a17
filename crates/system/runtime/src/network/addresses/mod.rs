//! The work that lets clients follow a virtual IP where ARP is not enough: resetting their connections, calling providers,
//! answering load balancers, and serving anycast addresses.
//!
//! The core loop passes on the controller's [`AddressDuties`] when they change.

mod anycast;
mod probe;
mod provider;
mod reset;

pub(crate) use reset::ListInbox;

use crate::messages::LoopSender;
use crate::os::clock;
use hearth_agents::script::Scripts;
use hearth_config::Config;
use hearth_controller::{AddressDuties, AddressReport, Input};
use hearth_duties::anycast::address_lifetime;
use hearth_duties::provider::{NewAddresses, ProviderClient, ProviderSettings, required_clients};
use hearth_types::{OpRequest, ResourceId, Timestamp};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The time at which this node's lease on its virtual IPs expires. The address tasks read this value directly, because
/// after a freeze they may run before the controller has noticed that the lease has expired.
#[derive(Clone, Default)]
pub(crate) struct LeaseEnd(Arc<AtomicU64>);

impl LeaseEnd {
    pub(crate) fn set(&self, end: Timestamp) {
        self.0.store(end.0, Ordering::Relaxed);
    }

    fn has_passed(&self) -> bool {
        clock::now().0 >= self.0.load(Ordering::Relaxed)
    }
}

/// The state that all tasks of this module share.
#[derive(Clone)]
struct TaskContext {
    to_loop: LoopSender,
    scripts: watch::Receiver<Arc<Scripts>>,
    duties: watch::Receiver<AddressDuties>,
    lease: LeaseEnd,
}

impl TaskContext {
    fn report(&self, report: AddressReport) {
        self.to_loop.send_input(Input::Address(report));
    }

    fn scripts(&self) -> Arc<Scripts> {
        self.scripts.borrow().clone()
    }
}

/// A handle that aborts its tokio task when it is dropped.
struct AbortOnDrop(JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Running tasks, each with the settings that it was started with.
struct TaskSet<K, S>(BTreeMap<K, (S, AbortOnDrop)>);

impl<K: Ord, S: PartialEq> TaskSet<K, S> {
    /// Starts and ends tasks so that exactly the `wanted` ones are running. A task whose settings are unchanged continues.
    fn reconcile(&mut self, wanted: BTreeMap<K, S>, start: impl Fn(&K, &S) -> JoinHandle<()>) {
        self.0.retain(|key, (settings, _)| wanted.get(key) == Some(settings));
        for (key, settings) in wanted {
            self.0.entry(key).or_insert_with_key(|key| {
                let task = AbortOnDrop(start(key, &settings));
                (settings, task)
            });
        }
    }
}

/// The main thread's handle for the tasks of this module.
pub(crate) struct Addresses {
    context: TaskContext,
    scripts: watch::Sender<Arc<Scripts>>,
    duties: watch::Sender<AddressDuties>,
    new_addresses: NewAddresses,
    reset: reset::ResetHandle,
    providers: TaskSet<ResourceId, ProviderSettings>,
    probes: TaskSet<u16, probe::ProbePortSettings>,
    anycast: anycast::AnycastTasks,
}

impl Addresses {
    /// Starts the thread that resets clients. The other tasks start when the first duties arrive. Must be called inside
    /// the tokio runtime.
    pub(crate) fn start(
        scripts: Scripts,
        to_loop: LoopSender,
        inbox: &ListInbox,
        lease: LeaseEnd,
    ) -> io::Result<Addresses> {
        let (scripts, duties) = (watch::Sender::new(Arc::new(scripts)), watch::Sender::default());
        Ok(Addresses {
            reset: reset::ResetHandle::start(inbox, to_loop.clone())?,
            context: TaskContext { to_loop, scripts: scripts.subscribe(), duties: duties.subscribe(), lease },
            scripts,
            duties,
            new_addresses: NewAddresses::default(),
            providers: TaskSet(BTreeMap::new()),
            probes: TaskSet(BTreeMap::new()),
            anycast: anycast::AnycastTasks::new(),
        })
    }

    /// Records an operation that is about to run, so that the provider clients know which addresses are newly added.
    pub(crate) fn on_operation(&mut self, request: &OpRequest) {
        self.new_addresses.on_operation(request);
    }

    pub(crate) fn on_duties(&mut self, config: &Config, duties: AddressDuties) {
        self.duties.send_replace(duties);
        self.reconcile_tasks(config);
        self.new_addresses.on_duties(&self.duties.borrow());
    }

    pub(crate) fn reconfigure(&mut self, config: &Config, scripts: Scripts) {
        self.scripts.send_replace(Arc::new(scripts));
        self.reconcile_tasks(config);
    }

    fn reconcile_tasks(&mut self, config: &Config) {
        let (duties, addressing, context) = (self.duties.borrow(), &config.addressing, &self.context);
        self.reset.apply_duties(config, &duties);
        self.providers.reconcile(required_clients(config, &duties), |id, settings| {
            let client = ProviderClient::new(id.clone(), settings.clone(), &self.new_addresses, &duties, clock::now());
            let (reset, ip) = (self.reset.clone(), settings.provider.address.ip);
            tokio::spawn(provider::run_provider_client(context.clone(), client, move || reset.repeat_acks(ip)))
        });

        let probes = addressing.probes.iter().filter(|(_, group)| duties.probe_port_groups.contains(*group));
        let probes = probes.map(|(port, group)| {
            let members = config.resources.group(group).into_iter().flat_map(|group| &group.resources);
            let is_leased = members.clone().any(|resource| resource.address().is_some());
            (*port, probe::ProbePortSettings { lifetime: address_lifetime(config), is_leased })
        });
        self.probes.reconcile(probes.collect(), |port, settings| {
            tokio::spawn(probe::serve_probe_port(context.clone(), *port, *settings))
        });

        self.anycast.apply_config(context, config, duties.is_draining);
    }
}
