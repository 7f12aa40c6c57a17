//! The disk lock of `tiebreaker disk`: when this node requests it, how it interprets the disk's responses, and when it
//! releases the lock.
//!
//! In any one term, at most one node holds the lock, whatever the disk does (`hearth_slots::DiskLock`). The lock gives
//! a node of a pair a lease that counts from the start of the read that showed the lock, and lets the node continue
//! without its peer. The holder releases the lock when it is no longer needed: both nodes are in the same epoch again,
//! and the peer's acknowledgements renew the lease.

use crate::cluster::Cluster;
use crate::context::Context;
use crate::lease::Lease;
use crate::resources::Resources;
use crate::{Output, Severity};
use hearth_types::{DiskLockHolder, DiskLockRequest, NodeName, PermitKind, Timestamp};
use hearth_wire::Tiebreaker;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A command to the driver of the tiebreaker disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TiebreakerCommand {
    /// The request number, which increases whenever the node starts or stops requesting the disk lock. Responses that
    /// carry an earlier number are ignored.
    pub request_number: u64,
    /// Path of the disk.
    pub device: String,
    /// The peer's name.
    pub peer: NodeName,
    /// The desired state of the lock.
    pub desired_state: DiskLockRequest,
    /// The interval between two accesses to the disk.
    pub interval: Duration,
}

/// A response from the tiebreaker disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TiebreakerResponse {
    /// The request number of the [`TiebreakerCommand`] that was in effect when this disk access began.
    pub request_number: u64,
    /// The time at which the last read of this disk access began.
    pub read_began_at: Timestamp,
    /// The holder of the lock, as far as it is known.
    pub holder: DiskLockHolder,
}

/// This node's view of the disk lock.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct DiskLock {
    /// The last command that was sent to the driver of the tiebreaker disk.
    command: Option<TiebreakerCommand>,
    /// The newest response to the current command: the time at which the disk read began, and the lock holder that it
    /// showed.
    response: Option<(Timestamp, DiskLockHolder)>,
    /// The time since which every response has shown that this node holds the lock.
    held_since: Option<Timestamp>,
    /// The time of the disk's last response, or of the last command if that is later.
    last_response_at: Timestamp,
    error: Option<String>,
}

impl DiskLock {
    fn holder(&self) -> Option<DiskLockHolder> {
        self.response.map(|(_, holder)| holder)
    }

    /// Returns true if the disk is working, regardless of which node holds the lock.
    pub(crate) fn is_responding(&self) -> bool {
        self.response.is_some() && self.error.is_none()
    }

    /// Returns true if a tiebreaker disk is in use and the last access has failed.
    pub(crate) fn has_error(&self) -> bool {
        self.command.is_some() && self.error.is_some()
    }

    /// Returns the end of the lease that the disk lock gives this node, or `None` if the node does not request and hold
    /// the lock.
    fn lock_lease_end(&self, lease: Duration) -> Option<Timestamp> {
        let requested = matches!(self.command.as_ref()?.desired_state, DiskLockRequest::Hold { .. });
        let (began_at, holder) = self.response?;
        (requested && holder == DiskLockHolder::Local).then(|| began_at + lease)
    }

    /// Returns a warning for the operator if the tiebreaker disk is failing, or the peer holds the lock that this node
    /// requests.
    pub(crate) fn warning(&self) -> Option<String> {
        let command = self.command.as_ref()?;
        let device = &command.device;
        if let Some(error) = &self.error {
            return Some(format!(
                "The tiebreaker {device} cannot be used: {error}. If this node loses {}, it will stop its groups, \
                 unless it is already running alone.",
                command.peer
            ));
        }
        let requested = matches!(command.desired_state, DiskLockRequest::Hold { .. });
        let held_by_peer = requested && self.holder() == Some(DiskLockHolder::Peer);
        held_by_peer.then(|| format!("{} holds the disk lock on {device}.", command.peer))
    }
}

/// Returns a warning for the operator if only the peer has configured a tiebreaker.
pub(crate) fn peer_tiebreaker_warning(cluster: &Cluster) -> Option<String> {
    let kind = match cluster
        .peer_only_tiebreaker()
        .filter(|_| cluster.cluster_state().is_some_and(|state| state.voters.len() == 2))?
    {
        Tiebreaker::Ping => "ping",
        Tiebreaker::Disk => "disk",
    };
    let other = cluster.any_pair_peer()?;
    Some(format!(
        "{other} uses `tiebreaker {kind}`, which is missing from ha.cf here, so this node runs its groups only while \
         {other} receives its heartbeats{}. Make ha.cf the same on both nodes.",
        if kind == "ping" { " or the ping nodes answer" } else { "" }
    ))
}

impl DiskLock {
    /// Returns true if this node continued without its peer under the disk lock, but the peer now holds that lock. This
    /// happens when an operator has confirmed to the peer that this node is off.
    pub(crate) fn is_taken_over_by_peer(&self, cluster: &Cluster) -> bool {
        let relies_on_lock = matches!(
            cluster.cluster_state().and_then(|state| state.permit),
            Some(PermitKind::Tiebreaker | PermitKind::Watchdog)
        );
        relies_on_lock
            && cluster.config().cluster.tiebreaker_disk.is_some()
            && self.holder() == Some(DiskLockHolder::Peer)
    }

    /// Records an error if the disk has not responded for too long. A disk that hangs reports no error by itself.
    fn check_disk_timeout(&mut self, cx: &mut Context<'_>) {
        let Some(command) = &self.command else { return };
        let silent = cx.now.since(self.last_response_at);
        if silent > command.interval + cx.cluster.config().cluster.timing.deadtime && self.error.is_none() {
            self.record_error(cx, format!("it has not responded for {} ms", silent.as_millis()));
        }
    }

    fn record_error(&mut self, cx: &mut Context<'_>, error: String) {
        let Some(device) = self.command.as_ref().map(|command| command.device.clone()) else { return };
        if self.error.is_none() {
            let text =
                format!("The tiebreaker {device} cannot be used: {error}. In a split this node would stop its groups.");
            cx.note(Severity::Error, "tiebreaker-fails", cx.cluster.local().clone(), text);
        }
        self.error = Some(error);
    }

    /// Handles a response or an error from the tiebreaker disk.
    pub(crate) fn handle_response(&mut self, cx: &mut Context<'_>, result: Result<TiebreakerResponse, String>) {
        let now = cx.now;
        let Some(command) = self.command.clone() else { return };
        self.last_response_at = now;

        let result = match result {
            Ok(result) => result,
            Err(error) => return self.record_error(cx, error),
        };

        if self.error.take().is_some() {
            let text = format!("The tiebreaker {} works again.", command.device);
            cx.note(Severity::Info, "tiebreaker-works", cx.cluster.local().clone(), text);
        }

        if result.request_number != command.request_number {
            return;
        }

        let before = self.holder();
        self.response = Some((result.read_began_at, result.holder));
        let held_locally = result.holder == DiskLockHolder::Local;
        self.held_since = self.held_since.filter(|_| held_locally).or(held_locally.then_some(now));
        if before == Some(result.holder) || !matches!(command.desired_state, DiskLockRequest::Hold { .. }) {
            return;
        }

        let (name, text) = match result.holder {
            DiskLockHolder::Local => ("claimed", format!("This node holds the disk lock on {}.", command.device)),
            DiskLockHolder::Peer => {
                ("claimed-by-other", format!("{} holds the disk lock on {}.", command.peer, command.device))
            }
            DiskLockHolder::Nobody => return,
        };
        cx.fx.events.record_cause(now, Severity::Info, name, cx.cluster.local().clone(), text);
    }
}

impl Lease {
    /// Decides whether this node should hold or release the lock. `peer_is_off` is true if the peer cannot be relying
    /// on the lock.
    fn desired_lock_state(
        &self,
        cluster: &Cluster,
        resources: &Resources,
        now: Timestamp,
        peer: &NodeName,
        peer_is_off: bool,
    ) -> DiskLockRequest {
        let lease = cluster.lease();
        let view = cluster.members().peer(peer);
        let alive = cluster.members().is_alive(peer);
        let one_way = view.is_some_and(|view| view.liveness == hearth_membership::Liveness::OneWay);
        let lost = !alive && !one_way && now >= cluster.members().lost_at(peer);

        let epoch = match self.disk_lock.command.as_ref().map(|command| &command.desired_state) {
            Some(DiskLockRequest::Hold { epoch, .. }) => *epoch,
            _ => cluster.replica().highest_epoch_number().saturating_add(1),
        };
        let hold = DiskLockRequest::Hold { epoch, peer_is_off };

        // A node that cannot serve must not take the lock, which would force the peer to stop (R-MEM-7).
        let cut_off = self.is_cut_off(cluster);
        let Some(state) = cluster.cluster_state() else {
            // A node that has abandoned its epoch knows that the peer continues. Only the peer or an operator can let
            // it rejoin.
            let may_found_epoch = lost && !cut_off && cluster.replica().abandoned_epochs().is_empty();
            return if alive {
                DiskLockRequest::Release
            } else {
                if may_found_epoch { hold } else { DiskLockRequest::Idle }
            };
        };

        if !cluster.replica().is_member() {
            return DiskLockRequest::Idle;
        }
        if cluster.is_sole_voter() {
            // A sole voter holds the lock whichever permit it used. Otherwise a peer that boots without contact to this
            // node could take the lock and also continue alone.
            return hold;
        }

        let acknowledged = cluster.members().acked_heartbeat_sent_at(peer).is_some_and(|at| now.since(at) < lease / 2);
        let same_epoch = view.and_then(|view| view.last_heartbeat.as_ref()?.epoch.as_ref()) == Some(&state.epoch);
        let holding = resources.executor().may_have_active_resources();
        if (alive && same_epoch && acknowledged) || (!holding && (one_way || cut_off)) {
            return DiskLockRequest::Release;
        }

        // A node with resources requests the lock before the peer is declared lost, because its lease would have ended
        // by then. A node without resources waits until the peer is lost, so that the owner gets the lock first. An
        // unconfirmed node waits too, because it knows neither what it is running nor the state of the cluster.
        let needs_lock = holding && !acknowledged && self.confirmed;
        // A pending request stays in place, so a response that arrives just after the lease has ended still counts.
        let already_requested = matches!(
            self.disk_lock.command.as_ref().map(|command| &command.desired_state),
            Some(DiskLockRequest::Hold { .. })
        );
        if (needs_lock || lost || already_requested) && !cut_off { hold } else { DiskLockRequest::Idle }
    }

    /// Returns the end of the lease that the tiebreaker (disk lock or ping nodes) grants this node, or `None` if it
    /// grants none (protocol section 3).
    pub(crate) fn tiebreaker_lease_end(&self, cluster: &Cluster) -> Option<Timestamp> {
        let lease = cluster.lease();
        match (&cluster.config().cluster.tiebreaker_disk, cluster.peer_only_tiebreaker()) {
            (Some(_), _) => self.disk_lock.lock_lease_end(lease),
            (None, Some(Tiebreaker::Disk)) => None,
            (None, _) => cluster.connectivity().ping_majority_until(lease),
        }
    }

    /// Returns the time since which this node has held the disk lock, or `None` if it does not hold it.
    pub(crate) fn disk_lock_held_since(&self, cluster: &Cluster, now: Timestamp) -> Option<Timestamp> {
        let is_usable = self.disk_lock.command.is_some();
        let is_favoured = self.tiebreaker_lease_end(cluster).is_some_and(|until| now < until);
        self.disk_lock.held_since.filter(|_| is_usable && is_favoured)
    }

    /// Explains to the operator why this node does not hold the disk lock. Returns `None` if it does.
    pub(crate) fn missing_lock_reason(&self, cluster: &Cluster, now: Timestamp) -> Option<String> {
        if self.disk_lock_held_since(cluster, now).is_some() {
            return None;
        }
        let lock = &self.disk_lock;
        let Some(TiebreakerCommand { device, peer, .. }) = &lock.command else {
            return Some("there is no tiebreaker".to_owned());
        };

        Some(if let Some(error) = &lock.error {
            format!("the tiebreaker {device} cannot be used: {error}")
        } else if lock.holder() == Some(DiskLockHolder::Peer) {
            format!("{peer} holds the disk lock on {device}")
        } else if cluster.has_no_epoch() && !cluster.replica().abandoned_epochs().is_empty() {
            format!("{peer} continues, and this node must rejoin it")
        } else {
            format!("this node is requesting the disk lock on {device}")
        })
    }

    /// Sends a new command to the driver of the tiebreaker disk if the desired state has changed.
    pub(crate) fn update_tiebreaker(&mut self, cx: &mut Context<'_>, resources: &Resources, peer_is_off: bool) {
        let (cluster, now) = (cx.cluster, cx.now);
        let new_command = match (cluster.config().cluster.tiebreaker_disk.clone(), cluster.pair_peer()) {
            (Some(device), Some(peer)) => {
                let desired_state = self.desired_lock_state(cluster, resources, now, &peer, peer_is_off);
                let is_hold = |want: &DiskLockRequest| matches!(want, DiskLockRequest::Hold { .. });
                let command = self.disk_lock.command.as_ref();
                let request_number = command.map_or(1, |command| {
                    command.request_number + u64::from(is_hold(&command.desired_state) != is_hold(&desired_state))
                });
                let unchanged = command.is_some_and(|command| command.desired_state == desired_state);

                // The driver retries sooner while the lock's state is unknown, or the lock is being requested or
                // released.
                let settled = match desired_state {
                    DiskLockRequest::Idle => true,
                    DiskLockRequest::Release => unchanged && self.disk_lock.holder() == Some(DiskLockHolder::Nobody),
                    DiskLockRequest::Hold { .. } => false,
                };
                let interval = if settled {
                    hearth_config::TIEBREAKER_CHECK_INTERVAL
                } else {
                    hearth_config::disk_lock_read_interval(cluster.lease())
                };
                Some(TiebreakerCommand { request_number, device, peer, desired_state, interval })
            }
            _ => None,
        };

        self.disk_lock.check_disk_timeout(cx);
        if new_command == self.disk_lock.command {
            return;
        }

        let before = self.disk_lock.command.as_ref().map(|command| (command.request_number, command.device.clone()));
        if before != new_command.as_ref().map(|new_command| (new_command.request_number, new_command.device.clone())) {
            (self.disk_lock.response, self.disk_lock.held_since) = (None, None);
        }
        self.disk_lock.last_response_at = now;
        self.disk_lock.command.clone_from(&new_command);
        cx.fx.out.push(Output::Tiebreaker { command: new_command });
    }
}
