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
use hearth_controller::{AddressDuties, AddressReport, Input};
use hearth_duties::anycast::lifetime;
use hearth_duties::provider::{Client, NewAddresses, Settings, wanted_clients};
use hearth_types::{OpRequest, ResourceId, Timestamp};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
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

/// The main thread's handle of that work.
pub(crate) struct Addresses {
    context: Context,
    scripts: watch::Sender<Arc<Scripts>>,
    duties: watch::Sender<AddressDuties>,
    added: NewAddresses,
    reset: reset::Handle,
    providers: Tasks<ResourceId, Settings>,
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
            added: NewAddresses::default(),
            providers: Tasks(BTreeMap::new()),
            probes: Tasks(BTreeMap::new()),
            anycast: anycast::Lines::new(),
        })
    }

    /// Notes an operation that is about to run.
    pub(crate) fn on_operation(&mut self, request: &OpRequest) {
        self.added.on_operation(request);
    }

    pub(crate) fn on_duties(&mut self, config: &Config, duties: AddressDuties) {
        self.duties.send_replace(duties);
        self.update(config);
        self.added.on_duties(&self.duties.borrow());
    }

    pub(crate) fn reconfigure(&mut self, config: &Config, scripts: Scripts) {
        self.scripts.send_replace(Arc::new(scripts));
        self.update(config);
    }

    fn update(&mut self, config: &Config) {
        let (duties, addressing, context) = (self.duties.borrow(), &config.addressing, &self.context);
        self.reset.update(config, &duties);
        self.providers.run(wanted_clients(config, &duties), |id, settings| {
            let client = Client::new(id.clone(), settings.clone(), &self.added, &duties, clock::now());
            let (reset, ip) = (self.reset.clone(), settings.provider.address.ip);
            tokio::spawn(provider::run(context.clone(), client, move || reset.repeat(ip)))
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
