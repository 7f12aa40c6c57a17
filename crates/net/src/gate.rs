//! The gate: the kernel lets a leased address answer only while marks keep arriving (R-LEASE-8, R-LEASE-13).

mod channel;
mod listing;
mod mode;
mod ticker;

use super::netlink::{Netlink, Refusal};
use super::rules::{self, Batch, GateRules, TABLE, fallback};
use crate::{ScopedIp, sysctl};
pub use mode::GateMode;
use mode::{TABLES, Table};
use nix::sys::socket::SockProtocol;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;
pub use ticker::{Ticked, Ticker};

/// Bit of the event group of nf_tables.
const NFTABLES_EVENTS: u32 = 1 << 6;

/// Addresses that may answer while marks come.
const OPEN: rules::InFamily = |family| family.open;

/// Why there is no gate.
#[derive(Debug, Error)]
pub enum GateError {
    /// The kernel cannot do it; addresses then rest on their kernel lifetime alone (R-LEASE-11).
    #[error(
        "this kernel does not support the address gate (it refused {what}: {error}), so a frozen node keeps answering \
         until the lifetime of its virtual IPs expires. The gate needs Linux 4.18 or later with nf_tables"
    )]
    Unsupported {
        /// What was refused.
        what: String,
        /// How.
        error: io::Error,
    },
    /// Another process that lives owns the table.
    #[error("another process holds the nftables table netdev {TABLE}: is a second hearthd running here?")]
    Owned,
    /// A change was refused; what stood before still stands.
    #[error("cannot configure the address gate: the kernel refused {what}: {error}")]
    Refused {
        /// What was refused.
        what: String,
        /// How.
        error: io::Error,
    },
    /// A socket failed.
    #[error("cannot access the address gate: {0} (hearthd needs CAP_NET_ADMIN and CAP_NET_RAW)")]
    Socket(#[from] io::Error),
}

impl GateError {
    /// Returns the error number with which the kernel refused a change.
    pub(crate) fn refusal_code(&self) -> Option<i32> {
        match self {
            GateError::Refused { error, .. } => error.raw_os_error(),
            _ => None,
        }
    }
}

/// What is worth telling about a gate that stands.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GateReport {
    /// Whether anything had to be built.
    pub built: bool,
    /// For people: what could not be done although the gate stands.
    pub notes: Vec<String>,
}

/// The gate of this machine. Dropping it leaves the table behind and shutting; only [`Gate::close`] removes it.
pub struct Gate {
    /// Owns the table as long as it is open.
    owner: Netlink,
    events: Netlink,
    ticker: Ticker,
    mode: GateMode,
    rules: GateRules,
    /// The interface of each address that is on a virtual MAC.
    virtual_macs: BTreeMap<ScopedIp, String>,
    /// The table of another release or mode is still open, and remains the gate until the first tick, so that an upgrade loses
    /// no packet.
    is_bypassed: bool,
    built: Option<Vec<Vec<u8>>>,
    /// Those that may answer while marks come; none: not known.
    open: Option<Arc<BTreeSet<ScopedIp>>>,
}

impl Gate {
    /// Asks the kernel whether it can (in a transaction that leaves nothing), and opens what ticks need. No table is
    /// made before [`Gate::guard`]; one that a dead owner left keeps shutting, and ticks reach it already if its lease was the same.
    pub fn open(lease: Duration) -> Result<Gate, GateError> {
        let owner = mode::open_socket()?;
        let mode = GateMode::detect(&owner, lease)?;
        if let Some(limitation) = mode.limitation() {
            tracing::info!("{limitation}");
        }
        Gate::open_as(owner, mode, lease).inspect(Gate::remove_unowned_relay)
    }

    /// Whether the table stands, whoever made it: one that a dead owner left goes on shutting what nobody ticks. If the
    /// kernel has nf_tables and does not answer, the table may exist, and the result is true.
    pub fn is_left() -> bool {
        let unsupported = [libc::EPROTONOSUPPORT, libc::EOPNOTSUPP, libc::EINVAL, libc::EPERM];
        match Netlink::open(SockProtocol::NetlinkNetFilter, 0).and_then(|it| listing::existing_tables(&it)) {
            Ok(tables) => tables.iter().any(|(_, is_active)| *is_active),
            Err(error) => error.raw_os_error().is_none_or(|code| !unsupported.contains(&code)),
        }
    }

    /// Removes the table that a dead daemon has left, so that its addresses answer without it. Fails while that daemon lives.
    pub fn remove_left() -> Result<(), GateError> {
        if !Gate::is_left() {
            return Ok(());
        }
        let socket = Netlink::open(SockProtocol::NetlinkNetFilter, 0)?;
        let tables: Vec<Table> = listing::existing_tables(&socket)?.into_iter().map(|(table, _)| table).collect();
        change(&socket, &tables, Batch::delete_table)
    }

    fn open_as(owner: Netlink, mode: GateMode, lease: Duration) -> Result<Gate, GateError> {
        let events = Netlink::open(SockProtocol::NetlinkNetFilter, NFTABLES_EVENTS)?;
        let ticker = Ticker::new(mode, lease)?;
        Ok(Gate {
            owner,
            events,
            ticker,
            mode,
            rules: GateRules { lease, ..GateRules::default() },
            virtual_macs: BTreeMap::new(),
            is_bypassed: false,
            built: None,
            open: None,
        })
    }

    /// Returns the form of the gate on this kernel.
    pub fn mode(&self) -> GateMode {
        self.mode
    }

    /// Names the virtual MAC of each address that has one, for the next [`Gate::guard`]. Such an interface is closed unless one
    /// of its addresses is open. It is not filtered while the gate leaves out one of its addresses.
    pub fn set_virtual_macs(&mut self, virtual_macs: BTreeMap<ScopedIp, String>) {
        if self.virtual_macs != virtual_macs {
            (self.virtual_macs, self.open) = (virtual_macs, None);
        }
    }

    /// Makes the gate hold exactly these addresses on these interfaces (those of [`crate::Snapshot::gate_interfaces`]), in one
    /// transaction; does nothing if it does already. Takes over the table of a dead owner: what answered goes on to
    /// answer until its time ends, and nothing else answers in between.
    pub fn guard(&mut self, addresses: &[ScopedIp], interfaces: &[String]) -> Result<GateReport, GateError> {
        let addresses: BTreeSet<ScopedIp> = addresses.iter().copied().collect();
        let mut virtual_macs: BTreeSet<String> = self.virtual_macs.values().cloned().collect();
        for (_, interface) in self.virtual_macs.iter().filter(|(ip, _)| !addresses.contains(ip)) {
            virtual_macs.remove(interface);
        }
        // A virtual MAC has its chains before it is created, so that creating it does not rebuild the gate.
        let filtered = interfaces.iter().chain(&virtual_macs).cloned().collect();
        let rules = GateRules { addresses, interfaces: filtered, virtual_macs, lease: self.rules.lease };
        let mut report = GateReport::default();
        let same = std::mem::replace(&mut self.rules, rules) == self.rules;
        if !same || self.built.is_none() || self.built != Some(self.read()?) {
            self.build()?;
            report.built = true;
        }
        report.notes = interfaces.iter().filter_map(|interface| quiet_arp(interface).err()).collect();
        Ok(report)
    }

    /// The length of a lease changed: what the marks stand for is built anew at once.
    pub fn set_lease(&mut self, lease: Duration) -> Result<(), GateError> {
        if self.rules.lease != lease {
            self.rules.lease = lease;
            if self.built.is_some() {
                self.build()?;
            }
            // A mark names its lease: until this is stored a tick's mark is that of the old one, which nothing takes.
            self.ticker.store(lease);
        }
        Ok(())
    }

    /// What ticks, for the heartbeat's thread: it goes on while this one is busy with [`Gate::guard`].
    pub fn ticker(&self) -> Ticker {
        self.ticker.clone()
    }

    /// As [`Ticker::tick`], for exactly these addresses: others are shut before, and one that is new is let in behind the mark,
    /// so that a machine which stands still on the way opens nothing.
    pub fn tick(&mut self, addresses: &Arc<BTreeSet<ScopedIp>>, left: &dyn Fn() -> Duration) -> io::Result<Ticked> {
        let is_same = self.open.as_ref() == Some(addresses);
        match &self.open {
            Some(open) if is_same || open.is_subset(addresses) => {}
            Some(open) => {
                let stay: BTreeSet<ScopedIp> = open.intersection(addresses).copied().collect();
                self.let_in(stay.into())?;
            }
            // What a dead owner let in answers until its time ends: in one step it is replaced, without a gap.
            None => self.let_in(addresses.clone())?,
        }
        let ticked = self.ticker.tick(left)?;
        if !is_same && matches!(ticked, Ticked::For(_)) && self.open.as_ref() != Some(addresses) {
            self.let_in(addresses.clone())?;
        }
        if self.is_bypassed && matches!(ticked, Ticked::For(_)) {
            self.end_bypass().map_err(io::Error::other)?;
        }
        Ok(ticked)
    }

    /// While marks come, exactly these may answer.
    fn let_in(&mut self, addresses: Arc<BTreeSet<ScopedIp>>) -> io::Result<()> {
        let is_unknown = self.open.is_none();
        let old = self.open.take().unwrap_or_default();
        let (gone, new): (Vec<_>, Vec<_>) =
            (old.difference(&addresses).copied().collect(), addresses.difference(&old).copied().collect());
        let result = change(&self.owner, self.mode.tables(), |batch| {
            if is_unknown {
                rules::FAMILIES.iter().for_each(|family| batch.flush(family.open));
            }
            batch.take_out(OPEN, &gone);
            batch.put_in(OPEN, &new);
            self.open_virtual_macs(batch, &addresses);
        });
        match result {
            Err(error) if error.refusal_code() == Some(libc::ENOENT) => Err(absent()),
            Err(error) => Err(io::Error::other(error)),
            Ok(()) => {
                self.open = Some(addresses);
                Ok(())
            }
        }
    }

    /// Shuts addresses at once. An error means that they may answer: take them away.
    pub fn shut(&mut self, addresses: &[ScopedIp]) -> Result<(), GateError> {
        let mut open = self.open.as_deref().cloned().unwrap_or_default();
        open.retain(|ip| !addresses.contains(ip));
        // Added first, in the same transaction, so that only a missing set is an error and not a missing element.
        change(&self.owner, self.mode.tables(), |batch| {
            batch.put_in(OPEN, addresses);
            batch.take_out(OPEN, addresses);
            if addresses.iter().any(|ip| self.virtual_macs.contains_key(ip)) {
                self.open_virtual_macs(batch, &open);
            }
        })?;
        self.open = self.open.take().map(|_| Arc::new(open));
        if self.is_bypassed { self.end_bypass() } else { Ok(()) }
    }

    fn open_virtual_macs(&self, batch: &mut Batch, open: &BTreeSet<ScopedIp>) {
        batch.open_virtual_macs(self.virtual_macs.iter().filter(|(ip, _)| open.contains(ip)).map(|(_, name)| name));
    }

    fn end_bypass(&mut self) -> Result<(), GateError> {
        change(&self.owner, self.mode.tables(), |batch| batch.flush(rules::BYPASS))?;
        self.is_bypassed = false;
        self.remove_other_tables();
        Ok(())
    }

    /// Removes the tables of other modes and releases, and saved copies. They receive no ticks, and could keep addresses silent.
    fn remove_other_tables(&self) {
        let existing = listing::existing_tables(&self.owner).unwrap_or_default();
        for (table, _) in existing.into_iter().filter(|(table, _)| !self.mode.tables().contains(table)) {
            // A copy that nft still owns is dormant, or ends with that process.
            if let Err(error) = change(&self.owner, &[table], Batch::delete_table) {
                tracing::debug!("{error}");
            }
        }
    }

    /// Whether the gate is whole: cheap (one system call) while nobody touches it. If it is not, it is put back, and the
    /// error says what was found; addresses that should answer then need a tick at once. Call it before each tick and
    /// when [`AsFd::as_fd`] becomes readable.
    pub fn seen_whole(&mut self) -> Result<(), String> {
        let touched = self.touched();
        let Some(built) = &self.built else {
            return Err("the address gate is not installed: it was never created, or the kernel refused it".into());
        };
        if !touched {
            return Ok(());
        }
        if !self.is_bypassed {
            self.remove_other_tables();
        }
        match self.read() {
            Ok(found) if found == *built => return Ok(()),
            Ok(_) => {}
            Err(error) => return Err(format!("the address gate cannot be read: {error}")),
        }
        match self.build() {
            Ok(()) => {
                Err("another program changed or removed the nftables table of the address gate; it has been restored"
                    .into())
            }
            Err(error) => Err(format!("the address gate is damaged and cannot be restored: {error}")),
        }
    }

    /// Removes the table: for an orderly exit, after the addresses were stopped.
    pub fn close(self) -> Result<(), GateError> {
        self.remove_unowned_relay();
        self.remove_other_tables();
        if self.built.is_none() {
            return Ok(());
        }
        change(&self.owner, self.mode.tables(), Batch::delete_table)
    }

    /// Removes the relay's table, which outlives its process on a kernel without table owners. It would divert the traffic of an
    /// address that returns to this node within two seconds.
    fn remove_unowned_relay(&self) {
        if self.mode == GateMode::Fallback {
            // The table does not exist in most cases.
            let _ = change(&self.owner, &[(rules::NETDEV, rules::relay::TABLE)], Batch::delete_table);
        }
    }

    /// Whether anybody else (or a vanishing interface) changed our table since the last call.
    fn touched(&self) -> bool {
        let mut touched = false;
        loop {
            match self.events.receive() {
                Ok(messages) if messages.is_empty() => return touched,
                Ok(messages) => {
                    touched |= messages.iter().any(|message| {
                        message.port != self.owner.port()
                            && TABLES.iter().any(|table| listing::concerns(message, *table))
                    });
                }
                // Events were lost (ENOBUFS), or the socket is ill: look at the table itself.
                Err(_) => return true,
            }
        }
    }

    fn build(&mut self) -> Result<(), GateError> {
        let is_first = self.built.take().is_none();
        let existing = listing::existing_tables(&self.owner)?;
        let is_open = |(table, is_active): &(Table, bool)| {
            *is_active
                && !self.mode.tables().contains(table)
                && fallback::is_alive(&self.owner, *table).unwrap_or(false)
        };
        self.is_bypassed = (is_first || self.is_bypassed) && existing.iter().any(is_open);
        match self.try_build(&existing, true) {
            Err(error) if error.refusal_code() == Some(libc::EPERM) => return Err(GateError::Owned),
            // The table has other flags or sets, or was changed meanwhile.
            Err(GateError::Refused { .. }) => self.try_build(&listing::existing_tables(&self.owner)?, false)?,
            result => result?,
        }
        if !self.is_bypassed {
            self.remove_other_tables();
        }
        // A table that was removed has lost them.
        self.open = None;
        self.built = Some(self.read()?);
        Ok(())
    }

    /// Builds the tables. With `may_reuse`, those that are active keep their sets, so that open addresses stay open.
    fn try_build(&self, existing: &[(Table, bool)], may_reuse: bool) -> Result<(), GateError> {
        let (tables, flags) = (self.mode.tables(), self.mode.table_flags());
        let mut replaced = Vec::new();
        for &(table, is_active) in existing.iter().filter(|(table, _)| tables.contains(table)) {
            let is_reused = may_reuse && is_active;
            if is_reused {
                change(&self.owner, &[table], |batch| batch.gate_table(flags))?;
            }
            replaced.push((table, is_reused.then(|| listing::chains(&self.owner, table)).transpose()?));
        }
        let mut batch = Batch::new(TABLE, self.owner.sequence());
        for ((family, name), chains) in replaced {
            batch.select(family, name);
            match chains {
                Some(chains) => chains.iter().for_each(|chain| batch.delete_chain(chain)),
                None => batch.delete_table(),
            }
        }
        for (family, name) in tables {
            batch.select(*family, name);
            batch.gate_table(flags);
            batch.gate(&self.rules);
            if self.is_bypassed {
                batch.bypass();
            }
        }
        commit(&self.owner, batch)
    }

    fn read(&self) -> io::Result<Vec<Vec<u8>>> {
        listing::contents(&self.owner, self.mode.tables())
    }
}

/// Readable when somebody changes the machine's nftables.
impl AsFd for Gate {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.events.as_fd()
    }
}

fn absent() -> io::Error {
    io::Error::other("the address gate cannot be renewed: its nftables table is missing")
}

/// Makes the same change to each of the tables, in one transaction.
fn change(owner: &Netlink, tables: &[Table], add_messages: impl Fn(&mut Batch)) -> Result<(), GateError> {
    let mut batch = Batch::new(TABLE, owner.sequence());
    for (family, name) in tables {
        batch.select(*family, name);
        add_messages(&mut batch);
    }
    commit(owner, batch)
}

pub(super) fn commit(owner: &Netlink, batch: Batch) -> Result<(), GateError> {
    let (bytes, first, what) = batch.finish();
    let last = first + what.len() as u32 - 1;
    owner.reserve(last);
    owner.commit(&bytes, first, last).map_err(|Refusal { sequence, error }| {
        let what = what.get((sequence.wrapping_sub(first)) as usize).cloned().unwrap_or_else(|| "a part".into());
        GateError::Refused { what, error }
    })
}

/// An interface must answer ARP only for its own addresses: else a second card on the same wire answers for a gated one.
fn quiet_arp(interface: &str) -> Result<(), String> {
    sysctl::raise("ipv4", interface, "arp_ignore", 1).map_err(|error| {
        format!("{error}: a second interface on the same network may answer ARP for a virtual IP that must be silent")
    })
}

#[cfg(test)]
mod tests;
