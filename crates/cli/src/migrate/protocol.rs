//! What `hearth migrate` and its helper on each node exchange: one JSON value on each line. Both are of the same release.

use crate::import::OutputFile;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

/// The cluster manager that is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Manager {
    Keepalived,
    Heartbeat,
    Pacemaker,
}

impl Manager {
    pub(super) const ALL: [Manager; 3] = [Manager::Keepalived, Manager::Heartbeat, Manager::Pacemaker];

    /// Returns its systemd units, in the order in which they stop.
    pub(super) fn units(self) -> &'static [&'static str] {
        match self {
            Manager::Keepalived => &["keepalived.service"],
            Manager::Heartbeat => &["heartbeat.service"],
            Manager::Pacemaker => &["pacemaker.service", "corosync.service"],
        }
    }
}

impl fmt::Display for Manager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Manager::Keepalived => "keepalived",
            Manager::Heartbeat => "Heartbeat",
            Manager::Pacemaker => "Pacemaker",
        })
    }
}

/// How far a node has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Step {
    /// Hearth's files are written. The old manager is untouched.
    Prepared,
    /// The old manager does not start any more, and may have been ended.
    Retiring,
    Done,
    /// hearthd does not start any more, and may have been ended.
    Undoing,
}

/// The progress file on each node. It stays after the migration, for `--undo`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Progress {
    pub(super) from: Manager,
    pub(super) step: Step,
    /// The files in /etc/ha.d that the migration has written.
    pub(super) files: Vec<String>,
    /// The path of keepalived.conf.
    pub(super) keepalived_conf: PathBuf,
}

/// The state of a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Facts {
    pub(super) version: String,
    pub(super) name: String,
    pub(super) progress: Option<Progress>,
    /// The old managers that are running.
    pub(super) running: Vec<Manager>,
    pub(super) runs_hearthd: bool,
    pub(super) has_ha_cf: bool,
    /// hearthd has saved a state here.
    pub(super) has_state: bool,
    pub(super) keepalived_conf: PathBuf,
    /// Its addresses, each with its prefix length and interface.
    pub(super) addresses: Vec<(IpAddr, u8, String)>,
}

/// The meaning of Hearth's files on a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Inspection {
    pub(super) nodes: Vec<String>,
    pub(super) deadtime: Duration,
    pub(super) has_watchdog: bool,
    pub(super) groups: Vec<Group>,
    /// The interface and port of each `ucast` and `bcast` path.
    pub(super) paths: Vec<(String, u16)>,
    /// The rendered warnings of `hearth check`.
    pub(super) warnings: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Group {
    pub(super) name: String,
    pub(super) preferred: Option<String>,
    pub(super) addresses: Vec<IpAddr>,
    /// Its members that are not virtual IPs.
    pub(super) others: Vec<String>,
    /// The checks of its `needs::`.
    pub(super) needs: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Survey,
    Read(PathBuf),
    List(PathBuf),
    ReadCib,
    /// Checks these files as if they were in /etc/ha.d, together with those that are there.
    Inspect(Vec<OutputFile>),
    Prepare(Manager, Vec<OutputFile>),
    /// Runs every `needs::` once.
    TryChecks,
    /// Opens the heartbeat ports for a trial.
    Listen,
    /// Sends this node's name to these addresses, and returns the names that arrive, until there are this many.
    Greet(Vec<SocketAddr>, usize),
    /// Keeps the old manager from starting again.
    Inhibit,
    /// Pauses the old daemon. It continues unless [`Request::Kill`] follows in time.
    Freeze,
    /// Ends the frozen daemon. The node releases its resources unless [`Request::Confirm`] follows in time.
    Kill,
    Confirm,
    PacemakerMaintenance(bool),
    /// Stops the old manager's unit with this index.
    StopUnit(usize),
    Adopt,
    Status,
    Finish,
    /// Keeps hearthd from starting again.
    BeginUndo,
    HearthMaintenance,
    /// Ends hearthd, and leaves its resources running.
    Leave,
    /// The node releases its resources unless [`Request::StartOld`] follows in time and succeeds.
    Arm,
    StartOld,
    /// Removes all that the migration has added.
    Restore,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Response {
    Done,
    Facts(Box<Facts>),
    Text(String),
    Names(Vec<String>),
    Inspection(Inspection),
    /// The failing checks, each with the reason.
    Failures(BTreeMap<String, String>),
    Status(Box<hearth_control::Status>),
    Failed(String),
}
