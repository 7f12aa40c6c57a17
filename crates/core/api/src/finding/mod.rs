//! The one list of what is wrong with a cluster. The health, the summary, the notes and the alerts about conditions follow from it.

mod sentences;

use crate::{FailureView, GroupView, Health, LossView, RunState, Status};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::IpAddr;
use serde::{Deserialize, Serialize};

/// The effect of a finding on the health. A later variant is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingSeverity {
    /// The finding does not affect the health.
    Info,
    /// Nothing has failed, but a group would wait for an operator although ha.cf does not say so.
    Unprotected,
    /// A group is changing, or one more fault may cause an outage.
    Degraded,
    /// Something that should be running is not.
    Failed,
}

/// One fact about the cluster that an operator should know.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    /// The fact.
    pub kind: FindingKind,
    /// The effect on the health.
    pub severity: FindingSeverity,
    /// True if an operator's command explains it.
    pub is_planned: bool,
}

/// A finding in the status.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FindingView {
    /// The group that is down.
    pub group: Option<String>,
    /// The severity of the finding.
    ///
    /// The worst one decides the health.
    pub severity: FindingSeverity,
    /// True if a command explains it.
    pub is_planned: bool,
    /// The text of the finding.
    ///
    /// The text includes the remedy.
    pub text: String,
}

/// The facts that a finding can state. Groups are named by their labels. A `reason` is a clause from the component that knows the cause.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "the sentence of each variant explains its fields")]
pub enum FindingKind {
    /// The `count` groups that should be running are running. `first` is the first of them, with its node.
    Running { count: usize, first: (String, String), has_disabled: bool, is_unmonitored: bool, is_complete: bool },
    /// No group should be running.
    NoGroups { has_disabled: bool, has_anycast: bool, is_complete: bool },
    /// A group is running without the members that a command has stopped. Its address may answer without a service.
    PartlyDisabled { group: String, node: String },
    /// This node is not a working member, and knows only which groups it is running itself.
    LocalGroups { running: Vec<String>, has_state: bool },
    /// This node has not joined a cluster.
    NotStarted { reason: String },
    /// The owner of a group is silent, and no other node may take over.
    OwnerSilent { group: String, owner: String, reason: String, suggests_confirmation: bool },
    /// A group is down, and the cluster has no quorum.
    NoQuorum { group: String, reason: String },
    /// A group is down, and this node has no lease.
    NoLease { group: String, reason: String },
    /// A group that should be running is not.
    GroupDown(GroupDown),
    /// A group fails soon after each of its starts.
    CrashLoop { id: String, group: String, failures: u32, cause: String },
    /// A virtual server has no real server in service.
    VirtualServerDown { service: String, fallback: Option<String> },

    /// Most voters have lost the cluster state.
    StateLost { nodes: Vec<String> },
    /// A node cannot write its state. If it `blocks_decisions`, no other node can take over either.
    CannotWrite { node: String, blocks_decisions: bool },
    /// This node cannot work with its peers.
    Incompatible { reason: String },
    /// Nodes may still be running resources.
    Unclean { nodes: Vec<String> },
    /// Nodes are not online.
    Offline { nodes: Vec<String>, absence: Absence, has_backup: bool, is_quorum_at_risk: bool },
    /// The cluster has no DC.
    Election,
    /// A node is in quarantine.
    Quarantined { node: String, reason: String },
    /// A group stays on its node although one of its checks is failing there.
    CheckFailing { group: String, check: String, node: String, output: String },
    /// A group cannot be stopped or moved.
    BrokenScript { reason: String },
    /// A group would not survive the loss of a node. `without_backup` names the groups that have no backup node, and is empty
    /// if none has. `drained` is the node whose drain is the reason.
    FailoverAtRisk { group: String, loss: LossView, without_backup: Option<Vec<String>>, drained: Option<String> },
    /// Heartbeat paths to online peers are down, each given with its peer, or `local` paths cannot be used.
    LinksDown { to_peers: Vec<(String, String)>, local: Vec<String>, last_working: Option<String> },
    /// Failures have not been cleared.
    PastFailures { newest: FailureView, total: Option<u64> },
    /// Groups would wait for an operator after a failure, although ha.cf does not say so.
    UnchosenWait { groups: Vec<String>, remedy: String },

    /// The packets of a peer are being refused.
    PeerRefused { reason: String },
    /// Packets are being refused, most often because the keys differ.
    PacketsRefused { source: String, reason: String },
    /// A write to this node's state disk has failed.
    DiskFailed { error: String },
    /// Another machine has this node's name.
    DuplicateName { node: String },
    /// This node has no network.
    Isolated { cause: String, suspects: String },
    /// The other nodes do not accept this one.
    Excluded { reason: String },
    /// This node is waiting for its peers. If it `is_silent`, its lease has expired.
    AwaitsPeers { peers: String, reason: String, is_silent: bool },
    /// Further groups are down, or may be.
    AlsoDown { groups: Vec<String>, is_certain: bool },
    /// The number of groups that are running during an outage.
    RunningCount { running: usize, wanted: usize },
    /// The configuration rules out an automatic failover of these groups.
    ManualFailover { groups: Vec<String> },
    /// No node reaches any ping node, so a node that loses its uplink keeps its groups.
    PingsSilent { targets: Vec<String> },
    /// Nodes are drained.
    Drained { nodes: Vec<String> },
    /// Groups or resources are disabled. `stopped` lists the arguments of the commands that have disabled any.
    Disabled { names: Vec<String>, stopped: Vec<String> },
    /// A key is short enough to be guessed.
    ShortKey,
    /// A fence command against a node that is alive may still act (R-PAIR-9).
    FenceInFlight { node: String, is_serving: bool },
    /// The package manager has stopped a service, and should start it again.
    AwaitsPackage { node: String },
    /// The provider has not routed an address to its owner yet.
    AwaitsProvider { ip: IpAddr, node: String, error: Option<String>, is_overdue: bool },
    /// The owner of an address has stopped asking the provider for it.
    AddressYielded { ip: IpAddr, node: String },
    /// The provider did not assign an address to a node at its last attempt.
    ProviderMissed { ip: IpAddr, node: String, error: Option<String> },
    /// The provider does not answer a node.
    ProviderSilent { ip: IpAddr, node: String, error: String, is_owner: bool },
    /// A check of a running group fails from another node, although it passes on the owner.
    ServiceUnreachable { id: String, group: String, owner: String, observer: String, reason: String },
    /// The shared files of a group differ between its owner and another node.
    FilesDiffer { id: String, group: String, node: String, reason: String },
    /// A check that should find the one primary passes on several nodes.
    SeveralPrimaries { check: String, nodes: Vec<String> },
    /// A node that is online is not in the in-sync set of a group.
    ReplicaOutOfSync { group: String, replica: crate::ReplicaView },
    /// No available node is known to have every acknowledged write of a group. `awaited` are the nodes that may have them.
    NoPromotableNode { group: String, awaited: Vec<String> },
    /// The owner cannot open the port that a load balancer probes.
    ProbePortClosed { port: u16, node: String, error: String },
    /// The nodes that serve an anycast address, and one that has withdrawn it, with the reason.
    Anycast { ip: IpAddr, serving: Vec<String>, withdrawn: Option<(String, String)> },
    /// Two nodes have loaded different hooks, tests, providers, probe ports or anycast addresses.
    LocalSettingsDiffer { nodes: [String; 2] },
    /// Some real servers of a virtual server are out of service.
    RealServersDown { service: String, addresses: Vec<String> },
    /// The state disk or the run directory of a node is full.
    DirectoryFull { node: String, path: String, is_state_disk: bool, has_reserve: bool },
    /// The configuration files on the disk of a node have errors.
    UnusableFiles { node: String, effect: UnusableFiles },
    /// Host names in this node's ha.cf do not resolve.
    UnresolvedNames { names: Vec<String>, has_addresses: bool },
    /// A `hearth migrate` was interrupted.
    MigrationUnfinished,
    /// A statement for the summary in the words of the component that makes it, such as the notice about maintenance.
    Notice(String),

    /// Two nodes may have served at once.
    SplitHealed { hours_ago: u64, overlap_ms: u64 },
    /// A node would not start hearthd at its next boot.
    DisabledAtBoot { node: String },
    /// A peer has loaded another ha.cf.
    SettingsDiffer { node: String, is_new_cluster: bool },
    /// A peer has loaded other resources.
    ResourcesDiffer { node: String },
    /// The resources that this node has loaded are not the running ones.
    ResourcesNotRunning { is_outdated: bool },
    /// A remark in the words of the component that makes it.
    Note(String),
}

/// A group that should be running and is not.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GroupDown {
    /// The id of the group.
    pub id: String,
    /// The group's label.
    pub label: String,
    /// The group's node.
    pub node: Option<String>,
    /// The group's state.
    pub state: RunState,
    /// The first member that could not be stopped, with its node.
    pub stuck: Option<(String, String)>,
    /// The members that are down, if the others may still be serving clients.
    pub missing: Vec<String>,
    /// True if nothing is known about the members that are not running.
    pub is_unknown: bool,
    /// True if `on_fail block` leaves a failed member untouched, so that it may be running.
    pub is_untouched: bool,
    /// True if the group has checks, and all of its other members are running.
    pub lacks_only_checks: bool,
    /// The reason why the group has failed. `None` while it is changing, and in maintenance.
    pub reason: Option<String>,
    /// The operation that has outlasted its timeout.
    pub delay: Option<String>,
    /// The nodes that are offline, if the group is stopped in maintenance.
    pub offline: Vec<String>,
}

/// The way in which nodes are not online.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absence {
    /// Their packets are refused as those of a peer, which another finding explains.
    Refused,
    /// Some packets are being refused, which another finding explains.
    MaybeRefused,
    /// hearthd was stopped cleanly.
    ShutDown,
    /// They are alive, and have not joined yet.
    Joining,
    /// They do not receive this node's heartbeats.
    OneWay,
    /// They are silent, and nothing has proved that they are off.
    Unfenced,
    /// They are silent.
    Silent,
}

/// The effect of errors in the files on disk on the next start of the daemon. The spellings are stored in the cluster state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnusableFiles {
    /// The daemon would start with the texts that it has loaded last.
    Fallback,
    /// The daemon would not start.
    Fatal,
    /// The daemon would start without the key that it is signing with now, and would refuse its peers.
    MissingKey,
}

impl UnusableFiles {
    /// Returns the value of [`crate::NodeFact::UnusableFiles`].
    pub fn as_str(self) -> &'static str {
        ["fallback", "fatal", "missing-key"][self as usize]
    }

    /// Decodes the value of [`crate::NodeFact::UnusableFiles`].
    pub fn parse(value: &str) -> Option<UnusableFiles> {
        [Self::Fallback, Self::Fatal, Self::MissingKey].into_iter().find(|effect| effect.as_str() == value)
    }
}

/// The part of the status in which a finding appears.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Section {
    /// The first sentence of the summary, which says whether clients are served. Only the first such finding is shown.
    Opening,
    /// A fault that stops a recovery. Only the first blocker or risk is shown.
    Blocker,
    /// A fault that would turn the next one into an outage. It is shown only while all groups are running.
    Risk,
    /// A sentence that the summary always has.
    Detail,
    /// The notes.
    Note,
}

impl Finding {
    fn section(&self) -> Section {
        use FindingKind as Kind;
        match self.kind {
            Kind::Running { .. } | Kind::NoGroups { .. } | Kind::PartlyDisabled { .. } | Kind::LocalGroups { .. } => {
                Section::Opening
            }
            Kind::NotStarted { .. } | Kind::OwnerSilent { .. } | Kind::NoQuorum { .. } | Kind::NoLease { .. } => {
                Section::Opening
            }
            Kind::GroupDown(_) | Kind::CrashLoop { .. } | Kind::VirtualServerDown { .. } => Section::Opening,
            Kind::StateLost { .. } | Kind::CannotWrite { .. } => Section::Blocker,
            Kind::Incompatible { .. } | Kind::Unclean { .. } | Kind::Offline { .. } | Kind::Election => Section::Risk,
            Kind::Quarantined { .. } | Kind::CheckFailing { .. } | Kind::BrokenScript { .. } => Section::Risk,
            Kind::FailoverAtRisk { .. } | Kind::LinksDown { .. } | Kind::PastFailures { .. } => Section::Risk,
            Kind::UnchosenWait { .. } | Kind::FilesDiffer { .. } => Section::Risk,
            Kind::SplitHealed { hours_ago: 0, .. } => Section::Detail,
            Kind::SplitHealed { .. } | Kind::DisabledAtBoot { .. } | Kind::SettingsDiffer { .. } => Section::Note,
            Kind::ResourcesDiffer { .. } | Kind::ResourcesNotRunning { .. } | Kind::Note(_) => Section::Note,
            Kind::UnusableFiles { effect: UnusableFiles::Fallback, .. } => Section::Note,
            Kind::UnresolvedNames { has_addresses: true, .. } => Section::Note,
            _ => Section::Detail,
        }
    }
}

impl FindingKind {
    /// Returns the id of the group that the finding reports as down.
    pub fn down_group(&self) -> Option<&str> {
        match self {
            FindingKind::GroupDown(GroupDown { id, .. }) | FindingKind::CrashLoop { id, .. } => Some(id),
            _ => None,
        }
    }
}

impl Status {
    /// Returns the status with everything that follows from `findings`, which are in the order of their importance.
    pub fn with_findings(self, findings: &[Finding]) -> Status {
        use FindingKind::{NoGroups, PartlyDisabled, Running};
        let opening = findings.iter().find(|finding| finding.section() == Section::Opening);
        let is_serving =
            opening.is_some_and(|it| matches!(it.kind, Running { .. } | NoGroups { .. } | PartlyDisabled { .. }));
        let problem = findings.iter().position(|finding| {
            finding.section() == Section::Blocker || (is_serving && finding.section() == Section::Risk)
        });
        let details = findings
            .iter()
            .enumerate()
            .filter(|(index, it)| Some(*index) == problem || it.section() == Section::Detail);
        let sentences: Vec<String> =
            opening.into_iter().chain(details.map(|(_, it)| it)).map(|it| it.kind.to_string()).collect();

        let view = |finding: &Finding| FindingView {
            group: finding.kind.down_group().map(Into::into),
            severity: finding.severity,
            is_planned: finding.is_planned,
            text: finding.kind.to_string(),
        };
        let severity = findings.iter().map(|finding| finding.severity).max().unwrap_or(FindingSeverity::Info);
        Status {
            health: match severity {
                FindingSeverity::Info => Health::Ok,
                FindingSeverity::Unprotected | FindingSeverity::Degraded => Health::Degraded,
                FindingSeverity::Failed => Health::Failed,
            },
            is_only_unprotected: severity == FindingSeverity::Unprotected,
            summary: sentences.join(" "),
            notes: findings.iter().filter(|it| it.section() == Section::Note).map(|it| it.kind.to_string()).collect(),
            findings: findings
                .iter()
                .filter(|it| it.severity > FindingSeverity::Info || it.is_planned)
                .map(view)
                .collect(),
            ..self
        }
    }

    /// Returns true if the summary begins with the reason why a group is down.
    pub fn is_explained_in_summary(&self, group: &GroupView) -> bool {
        self.findings.first().is_some_and(|finding| finding.group.as_ref() == Some(&group.id))
    }

    /// Returns true if operators have changed the usual state of the cluster, and nothing has failed.
    pub fn is_planned_work(&self) -> bool {
        let is_fault = |finding: &FindingView| !finding.is_planned && finding.severity >= FindingSeverity::Degraded;
        self.findings.iter().any(|finding| finding.is_planned) && !self.findings.iter().any(is_fault)
    }
}
