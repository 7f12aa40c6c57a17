//! The facts that each node publishes about itself as node attributes, so that every node shows the same status and forecast.

use alloc::borrow::Cow;
use alloc::format;
use core::net::IpAddr;

/// A node attribute that Hearth itself publishes. The names and the values are a stored format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeFact<'a> {
    /// A readiness test of this group is failing. The value is the reason.
    Unready(&'a str),
    /// A readiness test of this group is failing, and the fault may lie with the network or its other end. The value is the reason.
    PathFails(&'a str),
    /// A check of this group fails from this node, although it passes on the owner. The value is the reason.
    Unreachable(&'a str),
    /// The node lacks a shared file of this group, or has an older one than the owner. The value lists the differences.
    OlderFiles(&'a str),
    /// The shared files of this group have any other difference, or cannot be compared. The value is the reason.
    OtherFiles(&'a str),
    /// A restart on this node has not made this check pass again. The value is `yes`.
    Unrepaired(&'a str),
    /// The node has joined, and has not finished its first round of readiness tests.
    Untested,
    /// The last start of this resource has failed. The value is the reason. The attribute outlasts a restart.
    StartFailed(&'a str),
    /// The start of this group cannot proceed. The value is the cause.
    StartBlocked(&'a str),
    /// A start or stop in this group has outlasted its timeout. The value describes it.
    Delayed(&'a str),
    /// The package manager has stopped a service of this group. The value is `yes`.
    Upgrading(&'a str),
    /// The state of the node's server for this replicated resource.
    Server(&'a str),
    /// On the primary of this resource: its connected replicas, each with `=` and its lag in bytes.
    Lag(&'a str),
    /// A script of this group cannot be run. The value is the error.
    BrokenScript(&'a str),
    /// Fence devices are failing. The value is the affected nodes or `*`, a colon, and one failing device.
    CannotFence,
    /// The node cannot use the disk of `tiebreaker disk`.
    CannotLockDisk,
    /// The node has no link on any network, and reaches its peer only over a serial line or a disk.
    NoCarrier,
    /// All links have returned after flapping, but do not count as stable yet.
    LinkSettling,
    /// The nodes that the DC has quarantined, each with a colon and the number of its losses.
    Quarantines,
    /// The digest with which nodes compare their hooks, providers, probe ports and anycast addresses.
    LocalSettings,
    /// The node is reloading a resource for a change of the configuration.
    Reloading,
    /// The node's claim to the first turn at the fence devices of a pair.
    FenceTurn,
    /// The state of this virtual IP at its provider.
    Provider(IpAddr),
    /// This probe port cannot be opened. The value is the error.
    ProbePort(u16),
    /// The state of this anycast address.
    Anycast(IpAddr),
    /// The configuration files on the disk have errors. The value names their effect on a restart.
    UnusableFiles,
    /// The state disk is full, and the state store has no reserve on it.
    NoReserve,
    /// hearthd would not be started at the next boot.
    DisabledAtBoot,
}

/// The facts whose name has no subject.
const PLAIN_NAMES: [(NodeFact<'static>, &str); 12] = [
    (NodeFact::Untested, "readiness-unknown"),
    (NodeFact::CannotFence, "cannot-fence"),
    (NodeFact::CannotLockDisk, "cannot-lock-disk"),
    (NodeFact::NoCarrier, "no-carrier"),
    (NodeFact::LinkSettling, "link-settling"),
    (NodeFact::Quarantines, "quarantines"),
    (NodeFact::LocalSettings, "local-settings"),
    (NodeFact::Reloading, "reloading"),
    (NodeFact::FenceTurn, "fence-turn"),
    (NodeFact::UnusableFiles, "unusable-files"),
    (NodeFact::NoReserve, "no-reserve"),
    (NodeFact::DisabledAtBoot, "disabled-at-boot"),
];

impl<'a> NodeFact<'a> {
    /// Returns the fact that an attribute holds, or `None` for the attribute of an agent or a check.
    pub fn parse(name: &'a str) -> Option<NodeFact<'a>> {
        Some(match name.split_once("::") {
            Some(("unready", group)) => NodeFact::Unready(group),
            Some(("path-fails", group)) => NodeFact::PathFails(group),
            Some(("unreachable", group)) => NodeFact::Unreachable(group),
            Some(("older-files", group)) => NodeFact::OlderFiles(group),
            Some(("other-files", group)) => NodeFact::OtherFiles(group),
            Some(("unrepaired", check)) => NodeFact::Unrepaired(check),
            Some(("start-failed", resource)) => NodeFact::StartFailed(resource),
            Some(("start-blocked", group)) => NodeFact::StartBlocked(group),
            Some(("delayed", group)) => NodeFact::Delayed(group),
            Some(("upgrading", group)) => NodeFact::Upgrading(group),
            Some(("server", resource)) => NodeFact::Server(resource),
            Some(("lag", resource)) => NodeFact::Lag(resource),
            Some(("broken-script", group)) => NodeFact::BrokenScript(group),
            Some(("assigned", ip)) => NodeFact::Provider(ip.parse().ok()?),
            Some(("probe", port)) => NodeFact::ProbePort(port.parse().ok()?),
            Some(("anycast", ip)) => NodeFact::Anycast(ip.parse().ok()?),
            _ => PLAIN_NAMES.iter().find(|(_, plain)| *plain == name)?.0,
        })
    }

    /// Returns the group that might not start on the node, if the fact is a failed readiness test.
    pub fn unready_group(self) -> Option<&'a str> {
        if let NodeFact::Unready(group) | NodeFact::PathFails(group) = self {
            Some(group)
        } else {
            self.differing_group()
        }
    }

    /// Returns the group whose shared files differ on the node, if the fact is such a difference.
    pub fn differing_group(self) -> Option<&'a str> {
        if let NodeFact::OlderFiles(group) | NodeFact::OtherFiles(group) = self { Some(group) } else { None }
    }

    /// Returns the name of the attribute.
    pub fn name(self) -> Cow<'static, str> {
        Cow::Owned(match self {
            NodeFact::Unready(group) => format!("unready::{group}"),
            NodeFact::PathFails(group) => format!("path-fails::{group}"),
            NodeFact::Unreachable(group) => format!("unreachable::{group}"),
            NodeFact::OlderFiles(group) => format!("older-files::{group}"),
            NodeFact::OtherFiles(group) => format!("other-files::{group}"),
            NodeFact::Unrepaired(check) => format!("unrepaired::{check}"),
            NodeFact::StartFailed(resource) => format!("start-failed::{resource}"),
            NodeFact::StartBlocked(group) => format!("start-blocked::{group}"),
            NodeFact::Delayed(group) => format!("delayed::{group}"),
            NodeFact::Upgrading(group) => format!("upgrading::{group}"),
            NodeFact::Server(resource) => format!("server::{resource}"),
            NodeFact::Lag(resource) => format!("lag::{resource}"),
            NodeFact::BrokenScript(group) => format!("broken-script::{group}"),
            NodeFact::Provider(ip) => format!("assigned::{ip}"),
            NodeFact::ProbePort(port) => format!("probe::{port}"),
            NodeFact::Anycast(ip) => format!("anycast::{ip}"),
            plain => return PLAIN_NAMES.iter().find(|(fact, _)| *fact == plain).map_or("", |(_, name)| name).into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: during a rolling upgrade, a node misses a fault that its peer has published.
    #[test]
    fn stored_names_are_read_and_written_unchanged() {
        let stored = "unready::a::b readiness-unknown start-failed::db start-blocked::web delayed::web broken-script::web \
            cannot-fence cannot-lock-disk no-carrier link-settling quarantines local-settings reloading fence-turn \
            assigned::2001:db8::1 probe::8080 anycast::192.0.2.1 unusable-files no-reserve disabled-at-boot \
            path-fails::web unreachable::web upgrading::web older-files::web other-files::web unrepaired::check::web:80 \
            server::replicated::postgresql::/db lag::replicated::postgresql::/db";
        for name in stored.split(' ') {
            assert_eq!(NodeFact::parse(name).map(NodeFact::name).as_deref(), Some(name));
        }
        assert_eq!(NodeFact::parse("master-db"), None);
    }
}
