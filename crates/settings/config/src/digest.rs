//! Digests that show whether two nodes have the same configuration.

use crate::ha_cf::{DIRECTIVES, Scope};
use crate::{ClusterConfig, Config, HeartbeatPath};
use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use core::hash::Hasher;
use core::time::Duration;
use fnv::FnvHasher;
use hearth_model::Rules;
use hearth_types::{AutoFailback, GroupSpec, NodeName, OnStopFail, ResourceKind, ResourceModel, ResourceSpec};

/// An FNV-1a hash over length-prefixed fields. Its value is the same in every version of Hearth.
pub(crate) struct FieldHasher(FnvHasher);

impl FieldHasher {
    pub(crate) fn new() -> FieldHasher {
        FieldHasher(FnvHasher::default())
    }

    pub(crate) fn value(&self) -> u64 {
        self.0.finish()
    }

    fn write_byte(&mut self, byte: u8) {
        self.0.write(&[byte]);
    }

    fn write_number(&mut self, number: u64) {
        self.0.write(&number.to_be_bytes());
    }

    fn write_text(&mut self, text: &str) {
        self.write_number(text.len() as u64);
        self.0.write(text.as_bytes());
    }

    pub(crate) fn write_texts<'a>(&mut self, texts: impl ExactSizeIterator<Item = &'a str>) {
        self.write_number(texts.len() as u64);
        texts.for_each(|text| self.write_text(text));
    }

    fn write_duration(&mut self, duration: Duration) {
        self.write_number(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX));
    }
}

/// Returns two hashes: of the cluster settings, which must be equal on all nodes, and of the resources (R-JOIN-4).
///
/// The first hash omits:
/// * the local name, the interfaces and peers of heartbeat paths, and resolved addresses, which differ between nodes
/// * the timing settings and `wire_version`, which may be changed on one node at a time while the cluster is running
/// * the watchdog, `self_fence`, `realtime`, logging, `env`, alerts and keys
pub fn config_digests(config: &Config) -> (u64, u64) {
    let resources = resources_digest(&config.resources, &config.model.rules, &config.model.graph, &config.addressing);
    (settings_digest(&config.cluster, NodeName::as_str), resources)
}

/// Returns the digest of the cluster settings on the peer, if each node of a pair has fence devices only for the other.
/// A peer that reports this digest has matching settings. Returns `None` unless the local file has that form.
pub fn mirrored_digest(cluster: &ClusterConfig) -> Option<u64> {
    let [first, second] = &cluster.nodes[..] else { return None };
    let swap = |node: &NodeName| if node == first { second.as_str() } else { first.as_str() };
    cluster.fencing.covers_only_peer.then(|| settings_digest(cluster, swap))
}

/// Hashes the cluster settings. `rename` is applied to the nodes that the fence devices name.
fn settings_digest<'a>(cluster: &'a ClusterConfig, rename: impl Fn(&'a NodeName) -> &'a str) -> u64 {
    let mut hash = FieldHasher::new();
    hash.write_text(&cluster.name);
    hash.write_texts(cluster.nodes.iter().map(|node| node.as_str()));
    hash.write_number(cluster.heartbeat_paths.len() as u64);
    cluster.heartbeat_paths.iter().for_each(|path| hash_path(&mut hash, path));
    hash.write_texts(cluster.ping_targets.iter().map(|target| target.name.as_str()));

    for flag in [cluster.permits.tiebreaker_ping, cluster.permits.unfenced, cluster.gate] {
        hash.write_byte(u8::from(flag));
    }
    if cluster.tiebreaker_disk.is_some() {
        // The path of the disk may differ between nodes.
        hash.write_text("tiebreaker disk");
    }
    for directive in DIRECTIVES {
        if let Scope::Equal(digest_text) = directive.scope {
            digest_text(cluster).iter().for_each(|text| hash.write_text(text));
        }
    }

    // Adds nothing if there are no devices, so that older daemons compute the same digest. Parameters are omitted,
    // because they are secret and may differ between nodes.
    for device in &cluster.fencing.devices {
        hash.write_text(&device.name);
        hash.write_text(device.user.as_ref().map_or("*", &rename));
        hash.write_texts(device.targets.keys().map(&rename).collect::<BTreeSet<_>>().into_iter());
        device.barred.iter().for_each(|node| hash.write_text(rename(node)));
    }

    for (target, levels) in &cluster.fencing.topology {
        hash.write_text(target.as_str());
        for level in levels {
            // A level with a single device gets no marker, so that older daemons compute the same digest.
            if level.len() > 1 {
                hash.write_text("all of");
                hash.write_number(level.len() as u64);
            }
            level.iter().for_each(|position| hash.write_number(*position as u64));
        }
    }
    hash.value()
}

/// Returns a digest of the address settings, hooks, scripts and `ready::` tests, or `None` if there are none. Each node reads these from its
/// own files, but they should be equal on all nodes that may own a group. Arguments are left out, because they may differ between nodes.
pub fn local_settings_digest(config: &Config) -> Option<u64> {
    let mut hash = FieldHasher::new();
    hash_addressing(&mut hash, &config.addressing);
    for (group, hooks) in &config.hooks {
        hash.write_text(group.as_str());
        hash.write_texts(hooks.iter().map(|hook| hook.program.as_str()));
    }
    for script in &config.scripts {
        hash.write_texts([script.name.as_str(), &script.program].into_iter());
    }
    for (group, tests) in &config.readiness_tests {
        hash.write_text(group.as_str());
        hash.write_number(tests.len() as u64);
    }
    Some(hash.value()).filter(|value| *value != FieldHasher::new().value())
}

/// Hashes the addressing settings. Adds nothing if there are none, so that older daemons compute the same digest.
fn hash_addressing(hash: &mut FieldHasher, addressing: &crate::Addressing) {
    for (id, provider) in &addressing.providers {
        hash.write_texts([id.as_str(), &provider.word].into_iter());
    }
    for (port, group) in &addressing.probes {
        hash.write_number(u64::from(*port));
        hash.write_text(group.as_str());
    }
    for line in &addressing.anycast {
        line.addresses.iter().for_each(|address| hash.write_text(&address.ip.to_string()));
        hash.write_texts(line.checks.iter().map(|check| check.attribute.as_str()));
    }
}

fn hash_path(hash: &mut FieldHasher, path: &HeartbeatPath) {
    let (kind, number) = match path {
        HeartbeatPath::Ucast { port, .. } => ("ucast", u32::from(*port)),
        HeartbeatPath::Bcast { port, .. } => ("bcast", u32::from(*port)),
        HeartbeatPath::Mcast { port, .. } => ("mcast", u32::from(*port)),
        HeartbeatPath::Mcast6 { port, .. } => ("mcast6", u32::from(*port)),
        HeartbeatPath::Serial { baud, .. } => ("serial", *baud),
        HeartbeatPath::Disk { .. } => ("disk", 0),
    };

    hash.write_text(kind);
    hash.write_number(u64::from(number));
    match path {
        HeartbeatPath::Mcast { group, .. } => hash.write_text(&group.to_string()),
        HeartbeatPath::Mcast6 { group, .. } => hash.write_text(&group.to_string()),
        _ => {}
    }
}

fn resources_digest(model: &ResourceModel, rules: &Rules, graph: &crate::Graph, settings: &crate::Addressing) -> u64 {
    let mut hash = FieldHasher::new();
    hash.write_byte(match model.auto_failback {
        AutoFailback::Off => 0,
        AutoFailback::On => 1,
    });
    // Adds nothing if there are no witnesses, so that older daemons compute the same digest.
    model.witnesses.iter().for_each(|witness| hash.write_text(witness.as_str()));

    hash.write_number(model.groups.len() as u64);
    for GroupSpec { id, preferred_nodes, resources } in &model.groups {
        hash.write_text(id.as_str());
        hash.write_texts(preferred_nodes.iter().map(|node| node.as_str()));
        hash.write_number(resources.len() as u64);
        resources.iter().for_each(|spec| hash_resource(&mut hash, spec));
    }

    if !rules.is_empty() {
        hash.write_number(rules.digest());
    }
    for (group, checks) in graph.checks() {
        for check in checks {
            let schedule = check.schedule;
            hash.write_texts([group.as_str(), &check.attribute].into_iter());
            [schedule.interval, schedule.timeout].into_iter().for_each(|duration| hash.write_duration(duration));
            [schedule.rise, schedule.fall].into_iter().for_each(|count| hash.write_number(count.into()));
        }
    }
    for (group, nodes) in graph.priorities() {
        for (node, priority) in nodes {
            hash.write_texts([group.as_str(), node.as_str()].into_iter());
            [priority.base, priority.preempts.into()].into_iter().for_each(|byte| hash.write_byte(byte));
            for (check, weight) in &priority.weights {
                hash.write_texts([check.as_str(), &weight.to_string()].into_iter());
            }
        }
    }
    graph.failback_delay().into_iter().for_each(|delay| hash.write_duration(delay));

    hash_addressing(&mut hash, settings);
    hash.value()
}

/// Hashes a resource. The pattern names every field, so that a new one cannot be forgotten.
fn hash_resource(hash: &mut FieldHasher, spec: &ResourceSpec) {
    let ResourceSpec {
        id,
        class,
        agent,
        args,
        kind,
        exclusive_objects,
        timeouts,
        monitor,
        on_stop_fail,
        probe_before_add,
        is_declared_data,
    } = spec;
    hash.write_text(id.as_str());
    hash.write_text(&class.to_string());
    hash.write_text(agent);
    hash.write_texts(args.iter().map(String::as_str));

    // The details of an address or a mount follow from the arguments, so only the kind is hashed.
    hash.write_byte(match kind {
        ResourceKind::Address(_) => 0,
        ResourceKind::Filesystem { .. } => 1,
        ResourceKind::Script => 2,
    });
    hash.write_number(exclusive_objects.len() as u64);
    exclusive_objects.iter().for_each(|key| hash.write_text(key));

    [timeouts.start, timeouts.stop, timeouts.monitor].into_iter().for_each(|duration| hash.write_duration(duration));
    match monitor {
        None => hash.write_byte(0),
        Some(period) => {
            hash.write_byte(1);
            hash.write_duration(*period);
        }
    }
    hash.write_byte(match on_stop_fail {
        OnStopFail::Block => 0,
        OnStopFail::Ignore => 1,
    });
    hash.write_byte(u8::from(*probe_before_add) | u8::from(*is_declared_data) << 1);
}
