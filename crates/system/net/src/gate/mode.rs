//! Selects the form of the address gate by trying each one. Version numbers would mislead, because vendors backport features.

use super::{GateError, commit_batch};
use crate::netlink::Netlink;
use crate::rules::{
    ARP, GateRules, INET, NETDEV, NftBatch, OWNED_GATE_TABLE, OWNER_PERSIST, SAVED_GATE_TABLE, TableFamily, fallback,
    saved, with_supported_sets,
};
use nix::sched::{CloneFlags, unshare};
use nix::sys::socket::SockProtocol;
use std::io;
use std::time::Duration;

/// The family and name of an nftables table.
pub(super) type TableId = (TableFamily, &'static str);

/// The tables of all modes, and the netdev tables of saved rule sets.
pub(super) const ALL_GATE_TABLES: [TableId; 5] = [
    (NETDEV, OWNED_GATE_TABLE),
    (INET, fallback::TABLE),
    (ARP, fallback::TABLE),
    (NETDEV, SAVED_GATE_TABLE),
    (NETDEV, saved::GATE_COPY_TABLE),
];

/// The time that a slow machine needs to rebuild the chains of one interface.
const REBUILD_TIME_PER_INTERFACE: Duration = Duration::from_millis(1);

/// The form of the address gate that a kernel supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GateMode {
    /// A netdev table that no other process can change, and whose interfaces need not exist (Linux 6.16).
    Protected,
    /// An inet and an arp table, which hearthd restores when another process changes them (Linux 4.18).
    Fallback,
}

impl GateMode {
    /// Returns the mode that hearthd would use. The test runs in a new network namespace, so the node's rules are not touched.
    ///
    /// # Errors
    /// [`GateError::Unsupported`] if the kernel supports no mode. After any other error, such as missing privileges, the mode is
    /// unknown.
    pub fn probe() -> Result<GateMode, GateError> {
        let thread = std::thread::Builder::new().spawn(|| {
            unshare(CloneFlags::CLONE_NEWNET).map_err(io::Error::from)?;
            GateMode::detect(&open_socket()?, Duration::from_secs(1))
        })?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Returns the best mode that the kernel accepts.
    pub(super) fn detect(socket: &Netlink, lease: Duration) -> Result<GateMode, GateError> {
        let attempt = |mode: GateMode| mode.check_support(socket, lease).map(|()| mode);
        attempt(GateMode::Protected).or_else(|_| with_supported_sets(|| attempt(GateMode::Fallback)))
    }

    /// Describes, for operators, what this mode lacks.
    pub fn limitation(self) -> Option<&'static str> {
        match self {
            GateMode::Protected => None,
            GateMode::Fallback => Some(
                "on kernels before Linux 6.16, the address gate filters IP and ARP instead of whole interfaces. A frozen \
                 node still falls silent in time, but frames from packet sockets, such as those of arping, are not \
                 blocked. hearthd restores the gate after `nft flush ruleset`",
            ),
        }
    }

    /// Returns a warning if a rebuild for this many interfaces may hold up the heartbeats for longer than a lease.
    pub(super) fn slow_rebuild_warning(self, interfaces: usize, lease: Duration) -> Option<String> {
        let rebuild_time = REBUILD_TIME_PER_INTERFACE.saturating_mul(u32::try_from(interfaces).unwrap_or(u32::MAX));
        (self == GateMode::Protected && rebuild_time > lease).then(|| {
            format!(
                "this node has {interfaces} interfaces, so a restart of hearthd can hold up its heartbeats for \
                 {rebuild_time:?} and cause a failover; set deadtime to at least {:?}",
                rebuild_time * 2
            )
        })
    }

    pub(super) fn tables(self) -> &'static [TableId] {
        if self == GateMode::Fallback { &ALL_GATE_TABLES[1..3] } else { &ALL_GATE_TABLES[..1] }
    }

    pub(super) fn table_flags(self) -> u32 {
        if self == GateMode::Protected { OWNER_PERSIST } else { 0 }
    }

    /// Builds a gate on a missing interface and removes it in the same transaction.
    fn check_support(self, socket: &Netlink, lease: Duration) -> Result<(), GateError> {
        let name = format!("{SAVED_GATE_TABLE}-try-{}", std::process::id());
        let mut batch = NftBatch::new(&name, socket.next_sequence());
        for (family, _) in self.tables() {
            batch.select_table(*family, &name);
            batch.create_gate_table(self.table_flags());
            batch.add_gate(&GateRules {
                virtual_macs: ["hearth-missing".to_owned()].into(),
                lease,
                ..GateRules::default()
            });
            batch.delete_table();
        }
        commit_batch(socket, batch).map_err(|error| match error {
            GateError::Refused { step, error } if error.raw_os_error() != Some(libc::EPERM) => {
                GateError::Unsupported { step, error }
            }
            GateError::Refused { error, .. } => GateError::Socket(error),
            other => other,
        })
    }
}

/// Opens a socket for nf_tables requests.
pub(super) fn open_socket() -> Result<Netlink, GateError> {
    Netlink::open(SockProtocol::NetlinkNetFilter, 0).map_err(|error| match error.raw_os_error() {
        Some(libc::EPROTONOSUPPORT) => GateError::Unsupported { step: "a netfilter socket".into(), error },
        _ => GateError::Socket(error),
    })
}
