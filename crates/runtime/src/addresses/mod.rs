//! The work that lets clients follow a virtual IP where ARP is not enough: resetting their connections, calling providers,
//! answering load balancers, and serving anycast addresses.
//!
//! The core loop passes on the controller's [`AddressDuties`] when they change.

mod anycast;
mod probe;
mod provider;
mod reset;

pub(crate) use reset::{LIST_RECIPIENT, ListInbox};

use crate::clock;
use crate::messages::Post;
use hearth_agents::script::Scripts;
use hearth_config::Config;
use hearth_controller::{AddressDuties, AddressReport, AddressRole, Input};
use hearth_types::{OpAction, OpRequest, ResourceId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The end of this node's right to serve its addresses. A thawed daemon reads it before the controller has noticed the freeze.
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
struct Context {
    post: Post,
    scripts: watch::Receiver<Arc<Scripts>>,
    duties: watch::Receiver<AddressDuties>,
    lease: LeaseEnd,
}

impl Context {
    fn report(&self, report: AddressReport) {
        self.post.input(Input::Address(report));
    }

    fn scripts(&self) -> Arc<Scripts> {
        self.scripts.borrow().clone()
    }
}

/// A task that ends when it is dropped.
struct Task(JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Running tasks, each with the settings that it was started with.
struct Tasks<K, S>(BTreeMap<K, (S, Task)>);

impl<K: Ord, S: PartialEq> Tasks<K, S> {
    /// Starts and ends tasks so that exactly the `wanted` ones are running. A task whose settings are unchanged continues.
    fn run(&mut self, wanted: BTreeMap<K, S>, start: impl Fn(&K, &S) -> JoinHandle<()>) {
        self.0.retain(|key, (settings, _)| wanted.get(key) == Some(settings));
        for (key, settings) in wanted {
            self.0.entry(key).or_insert_with_key(|key| {
                let task = Task(start(key, &settings));
                (settings, task)
            });
        }
    }
}

/// Returns the kernel lifetime of an anycast address or a probe port: deadtime, rounded up to whole seconds.
fn lifetime(config: &Config) -> Duration {
    Duration::from_secs(config.cluster.timing.deadtime.as_millis().div_ceil(1000).max(1) as u64)
}

/// The main thread's handle of that work.
pub(crate) struct Addresses {
    context: Context,
    scripts: watch::Sender<Arc<Scripts>>,
    duties: watch::Sender<AddressDuties>,
    /// The addresses that this daemon is adding. Only for those can it assume that the provider points elsewhere.
    added: BTreeSet<ResourceId>,
    reset: reset::Handle,
    /// The settings are the provider, the number of addresses that share its program, and whether this node owns the address.
    providers: Tasks<ResourceId, (hearth_config::Provider, u32, bool)>,
    probes: Tasks<u16, probe::Settings>,
    anycast: anycast::Lines,
}

impl Addresses {
    /// Starts the thread that resets clients. Everything else starts with the first duties. Needs the tokio runtime.
    pub(crate) fn start(scripts: Scripts, post: Post, inbox: &ListInbox, lease: LeaseEnd) -> io::Result<Addresses> {
        let (scripts, duties) = (watch::Sender::new(Arc::new(scripts)), watch::Sender::default());
        Ok(Addresses {
            reset: reset::Handle::start(inbox, post.clone())?,
            context: Context { post, scripts: scripts.subscribe(), duties: duties.subscribe(), lease },
            scripts,
            duties,
            added: BTreeSet::new(),
            providers: Tasks(BTreeMap::new()),
            probes: Tasks(BTreeMap::new()),
            anycast: anycast::Lines::new(),
        })
    }

    /// Notes an operation that is about to run.
    pub(crate) fn on_operation(&mut self, request: &OpRequest) {
        if request.action == OpAction::Start && request.resource.address().is_some() {
            self.added.insert(request.resource.id.clone());
        }
    }

    pub(crate) fn on_duties(&mut self, config: &Config, duties: AddressDuties) {
        self.duties.send_replace(duties);
        self.update(config);
        let duties = self.duties.borrow();
        self.added.retain(|id| duties.addresses.get(id).is_some_and(|(_, role)| !role.is_here()));
    }

    pub(crate) fn reconfigure(&mut self, config: &Config, scripts: Scripts) {
        self.scripts.send_replace(Arc::new(scripts));
        self.update(config);
    }

    fn update(&mut self, config: &Config) {
        let (duties, addressing, context) = (self.duties.borrow(), &config.addressing, &self.context);
        self.reset.update(config, &duties);
        let role = |id| duties.addresses.get(id).map_or(AddressRole::Absent, |(_, role)| *role);
        let providers = addressing.providers.iter().filter(|(id, _)| may_run_here(config, id));
        let providers = providers
            .map(|(id, provider)| (id.clone(), (provider.clone(), addressing.sharers(provider), role(id).is_here())));
        self.providers.run(providers.collect(), |id, (provider, sharers, is_owner)| {
            let (context, provider) = (context.clone(), provider.clone());
            if !is_owner {
                return tokio::spawn(provider::check_credentials(context, id.clone(), provider));
            }
            let (reset, ip) = (self.reset.clone(), provider.address.ip);
            let on_assigned = move || reset.repeat(ip);
            tokio::spawn(provider::keep_assigned(
                context,
                id.clone(),
                (provider, *sharers),
                self.added.contains(id),
                on_assigned,
            ))
        });
        let probes = addressing.probes.iter().filter(|(_, group)| duties.probed.contains(*group));
        let probes = probes.map(|(port, group)| {
            let members = config.resources.group(group).into_iter().flat_map(|group| &group.resources);
            (
                *port,
                probe::Settings {
                    lifetime: lifetime(config),
                    is_leased: members.clone().any(|it| it.address().is_some()),
                },
            )
        });
        self.probes
            .run(probes.collect(), |port, settings| tokio::spawn(probe::serve(context.clone(), *port, *settings)));
        self.anycast.update(context, config, duties.is_draining);
    }
}

/// Returns false on a witness, and on a node that the line of the resource excludes with `nobody`.
fn may_run_here(config: &Config, resource: &ResourceId) -> bool {
    let local = &config.cluster.local;
    let Some((group, _)) = config.resources.resource(resource) else { return false };
    let is_closed = group.preferred.iter().any(|name| name.is_nobody() && !config.cluster.nodes.contains(name));
    !config.resources.is_witness(local) && (!is_closed || group.preferred.contains(local))
}
