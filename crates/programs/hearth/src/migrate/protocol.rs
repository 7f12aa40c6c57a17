//! The messages between `hearth migrate` and its helper on each node: one JSON value on each line. Both sides are of
//! the same release.

use hearth_import::OutputFile;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

/// The cluster manager that is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum OldManager {
    Keepalived,
    Heartbeat,
    Pacemaker,
}

impl OldManager {
    pub(super) const ALL: [OldManager; 3] = [OldManager::Keepalived, OldManager::Heartbeat, OldManager::Pacemaker];

    /// Returns the manager's systemd units, in the order in which they are stopped.
    pub(super) const fn units(self) -> &'static [&'static str] {
        match self {
            OldManager::Keepalived => &["keepalived.service"],
            OldManager::Heartbeat => &["heartbeat.service"],
            OldManager::Pacemaker => &["pacemaker.service", "corosync.service"],
        }
    }
}

impl fmt::Display for OldManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            OldManager::Keepalived => "keepalived",
            OldManager::Heartbeat => "Heartbeat",
            OldManager::Pacemaker => "Pacemaker",
        })
    }
}

/// The step of the migration that a node has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum MigrationStep {
    /// Hearth's files are written. The old manager is untouched.
    Prepared,
    /// The old manager is prevented from starting, and may have been stopped.
    Retiring,
    Done,
    /// hearthd is prevented from starting, and may have been stopped.
    Undoing,
}

/// The contents of the progress file on each node. The file is kept after the migration, for `--undo`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct MigrationProgress {
    pub(super) from: OldManager,
    pub(super) step: MigrationStep,
    /// The files in /etc/ha.d that the migration has written.
    pub(super) files: Vec<String>,
    /// The path of keepalived.conf.
    pub(super) keepalived_conf: PathBuf,
    /// True if the migration has enabled keepalived's unit for the stand-in, so that an undo must disable it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_enabled_unit: bool,
    /// True if the migration has disabled Heartbeat's unit, so that an undo must enable it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_disabled_unit: bool,
}

/// The state of a node, as its helper reports it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct NodeFacts {
    pub(super) version: String,
    pub(super) name: String,
    pub(super) progress: Option<MigrationProgress>,
    /// The old managers that are running.
    #[serde(rename = "running")]
    pub(super) running_managers: Vec<OldManager>,
    pub(super) runs_hearthd: bool,
    /// True if the lock manager is running as a systemd unit, outside Pacemaker's control.
    pub(super) runs_dlm: bool,
    pub(super) has_ha_cf: bool,
    /// True if hearthd has saved state on this node.
    pub(super) has_state: bool,
    pub(super) keepalived_conf: PathBuf,
    /// The node's addresses, each with its prefix length and interface.
    pub(super) addresses: Vec<(IpAddr, u8, String)>,
}

/// A summary of Hearth's configuration, as a node has parsed it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ConfigSummary {
    pub(super) nodes: Vec<String>,
    pub(super) deadtime: Duration,
    pub(super) has_watchdog: bool,
    pub(super) groups: Vec<GroupSummary>,
    /// The interface and port of each `ucast` and `bcast` path.
    pub(super) paths: Vec<(String, u16)>,
    /// The rendered warnings of `hearth check`.
    pub(super) warnings: String,
    /// The digest of the settings that must be equal on all nodes.
    pub(super) settings_digest: u64,
    /// Another digest that matches, if the node has fence devices only for its peer.
    #[serde(default)]
    pub(super) mirrored_digest: Option<u64>,
    /// True if Heartbeat gives a label to an address that hearthd adds without one.
    pub(super) loses_labels: bool,
    /// True if a script would be killed for hanging, where Heartbeat waits for it.
    pub(super) may_kill_script: bool,
    /// A description of the groups that would wait after a node failure because of their data.
    pub(super) data_wait: Option<String>,
}

/// A use of Heartbeat by a script that does not work with Hearth.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum HeartbeatUse {
    /// The script looks for a label such as `eth0:0`.
    AddressLabel,
    /// The script kills the daemon, or calls a program that Hearth does not emulate.
    Internals,
}

/// A line of a script that has a [`HeartbeatUse`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ScriptFinding {
    pub(super) kind: HeartbeatUse,
    /// `PATH:LINE`. The line itself may contain a password.
    pub(super) location: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct GroupSummary {
    pub(super) name: String,
    pub(super) preferred: Option<String>,
    pub(super) addresses: Vec<IpAddr>,
    /// The ids of the group's resources that cannot be adopted from keepalived.
    pub(super) unadoptable_members: Vec<String>,
    /// The checks that the group requires with `needs::`.
    #[serde(rename = "needs")]
    pub(super) required_checks: Vec<String>,
}

/// The facts about one node that decide which groups it should own.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct NodeObservation {
    pub(super) name: String,
    /// The addresses that the node is serving.
    pub(super) addresses: Vec<IpAddr>,
    /// The failing checks, each with the reason.
    pub(super) failed_checks: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum HelperRequest {
    /// Returns the state of the node.
    Survey,
    Read(PathBuf),
    List(PathBuf),
    ReadCib,
    /// Validates the given files as if they were installed in /etc/ha.d, together with the files that are already
    /// there.
    Inspect(Vec<OutputFile>),
    /// Searches the node's scripts for uses of Heartbeat that will stop working.
    SearchScripts,
    Prepare(OldManager, Vec<OutputFile>),
    /// Runs every node check once.
    TryChecks,
    /// Describes each group for which the planner would not choose the present owner.
    CompareOwners(Vec<NodeObservation>),
    /// Opens the heartbeat ports for a connectivity test.
    Listen,
    /// Sends this node's name to the given addresses, and returns the names that arrive. Stops waiting when the given
    /// number of names has arrived.
    #[serde(rename = "Greet")]
    ProbePaths(Vec<SocketAddr>, usize),
    /// Prevents the old manager from starting again, and lets hearthd start at boot instead.
    Inhibit,
    /// Pauses the old daemon. The daemon is resumed unless [`HelperRequest::Kill`] follows in time.
    Freeze,
    /// Kills the frozen daemon. The node releases its resources unless [`HelperRequest::Confirm`] follows in time.
    Kill,
    /// Confirms that the old daemon is dead on all nodes, which cancels the pending release.
    Confirm,
    PacemakerMaintenance(bool),
    /// Stops the old manager's unit with this index.
    StopUnit(usize),
    /// Adds `unfenced_takeover yes` to Heartbeat's ha.cf if data would otherwise wait. Heartbeat must have ended, because
    /// it rejects that line.
    AllowUnfencedTakeover,
    /// Starts hearthd so that it adopts the running resources.
    Adopt,
    Status,
    /// Reports whether another machine has advertised a virtual IP with VRRP since [`HelperRequest::Adopt`].
    FindSpeaker,
    Finish,
    /// Prevents hearthd from starting again.
    BeginUndo,
    HearthMaintenance,
    /// Kills hearthd, and leaves its resources running.
    #[serde(rename = "Leave")]
    KillHearthd,
    /// Starts the fallback timer of an undo. The node releases its resources unless the request to start the old
    /// manager follows in time and succeeds.
    Arm,
    StartOld,
    /// Removes everything that the migration has added.
    Restore,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum HelperResponse {
    Done,
    Facts(Box<NodeFacts>),
    Text(String),
    Names(Vec<String>),
    Inspection(ConfigSummary),
    Scripts(Vec<ScriptFinding>),
    /// The failing checks, each with the reason.
    Failures(BTreeMap<String, String>),
    /// The address of a machine that speaks VRRP, and the virtual IP that it has advertised.
    Speaker(IpAddr, IpAddr),
    /// No speaker has been found, but one may still appear.
    Listening,
    Status(Box<hearth_api::Status>),
    Failed(String),
}
