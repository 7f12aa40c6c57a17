//! Probes whether the hosts of real servers on directly attached networks are alive. Health checks detect a dead host
//! only by timing out.

use crate::os::clock;
use hearth_director::balance::VirtualServer;
use hearth_director::{HostMonitor, Input, MAX_PROBED_HOSTS, PROBE_INTERVAL};
use hearth_net::{AddressProber, InterfaceCache, ProbeEvent, ProbeTarget};
use hearth_types::Timestamp;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::mpsc;

/// A probe event and the time at which it occurred.
pub(super) type TimedProbeEvent = (Timestamp, ProbeEvent<IpAddr>);

pub(super) struct HostProber {
    /// The prober, or `None` if this process cannot send probes.
    prober: Option<(AddressProber<IpAddr>, Arc<InterfaceCache>)>,
    targets: Vec<ProbeTarget<IpAddr>>,
    hosts: HostMonitor,
}

impl HostProber {
    /// Creates a prober without targets. Its events will be sent to `events`.
    pub(super) fn new(events: mpsc::UnboundedSender<TimedProbeEvent>) -> HostProber {
        // Sending fails only when the process is exiting.
        let on_event = move |event| drop(events.send((clock::now(), event)));
        let prober = InterfaceCache::new()
            .map(Arc::new)
            .and_then(|cache| Ok((AddressProber::with_callback(cache.clone(), || {}, on_event)?, cache)));
        if let Err(error) = &prober {
            tracing::warn!("cannot send ARP probes, so only health checks will detect a dead host: {error}");
        }
        let prober = prober.ok().inspect(|(prober, _)| prober.set_period(PROBE_INTERVAL));
        HostProber { prober, targets: Vec::new(), hosts: HostMonitor::default() }
    }

    /// Sets the probe targets to those hosts of `servers` that are currently neighbours of this node.
    pub(super) fn update_targets(&mut self, servers: &[VirtualServer]) {
        // If the kernel's network state cannot be read, the next periodic poll tries again.
        let Some((prober, cache)) = &self.prober else { return };
        let Ok(snapshot) = cache.snapshot() else { return };

        let hosts: BTreeSet<IpAddr> =
            servers.iter().flat_map(|server| &server.servers).map(|real| real.check.ip).collect();
        let neighbours = hosts.into_iter().filter_map(|ip| ProbeTarget::for_neighbour(ip, ip, &snapshot));
        let mut targets: Vec<ProbeTarget<IpAddr>> = neighbours.take(MAX_PROBED_HOSTS).collect();
        if targets.len() == 1 {
            targets.clear(); // With a single target, a dead host cannot be distinguished from a failure of this node's own network.
        }

        if targets != self.targets {
            let locations = targets.iter().filter_map(|target| Some((target.ip, target.interface.clone()?)));
            self.hosts.set_hosts(locations);
            prober.set_targets(targets.clone());
            self.targets = targets;
        }
    }

    /// Records a probe event, and returns the resulting inputs for the director.
    pub(super) fn handle_event(&mut self, (at, event): TimedProbeEvent) -> Vec<Input> {
        match event {
            ProbeEvent::Sent { keys } => return self.hosts.on_probes_sent(at, &keys),
            ProbeEvent::Responded { key, .. } => self.hosts.on_response(key),
            ProbeEvent::Proxy { key, .. } => self.hosts.on_proxy_response(key),
            // A probe that could not be sent does not count against the host.
            ProbeEvent::Failed { .. } | ProbeEvent::ProbedByPeer => {}
        }
        Vec::new()
    }
}
