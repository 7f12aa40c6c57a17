//! The address gate, a kernel filter that lets a virtual IP answer only while its lease is being renewed (R-LEASE-8,
//! R-LEASE-13). Each renewal of the gate is called a *tick*.

mod channel;
mod listing;
mod mode;
mod ticker;

use super::netlink::Netlink;
use super::rules::{self, GateError, GateRules, NftBatch, SAVED_GATE_TABLE, commit_batch, fallback};
use crate::ScopedIp;
use anyhow::{Result, bail};
pub use mode::GateMode;
use mode::{ALL_GATE_TABLES, TableId};
use nix::sys::socket::SockProtocol;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::Duration;
pub use ticker::{GateTicker, TickOutcome};

/// The bit of the nf_tables event group.
const NFTABLES_EVENTS: u32 = 1 << 6;

/// The nftables set of the addresses that may answer as long as the gate is renewed.
const OPEN_SET: rules::SetSelector = |family| family.open;

/// The address gate of this node.
///
/// Dropping it leaves the table installed, so that the addresses close when the lease ends. Only [`Gate::uninstall`]
/// removes the table.
pub struct Gate {
    /// The socket that owns the table for as long as it is open.
    owner_socket: Netlink,
    event_socket: Netlink,
    ticker: GateTicker,
    mode: GateMode,
    rules: GateRules,
    /// The interface of each address that is on a virtual MAC.
    virtual_macs: BTreeMap<ScopedIp, String>,
    /// True while the gate table of another mode is still open, and this gate drops nothing. The old table
    /// stays in effect until the first renewal, so that an upgrade loses no packet.
    is_bypassed: bool,
    /// The contents of the tables after the latest build; `None` if the gate is not installed.
    expected_contents: Option<Vec<Vec<u8>>>,
    /// The addresses that may answer as long as the gate is renewed; `None` if the contents of the kernel's set are
    /// unknown.
    open_addresses: Option<Arc<BTreeSet<ScopedIp>>>,
}

impl Gate {
    /// Detects the kernel's support, in a transaction that leaves nothing behind, and opens the sockets for ticks.
    ///
    /// No table is created before [`Gate::configure`]. A table that a dead daemon has left keeps filtering, and already
    /// receives the ticks if it was built for the same lease duration.
    pub fn open(lease: Duration) -> Result<Gate, GateError> {
        let owner = mode::open_socket()?;
        let mode = GateMode::detect(&owner, lease)?;
        if let Some(limitation) = mode.limitation() {
            tracing::info!("{limitation}");
        }
        Gate::open_with_mode(owner, mode, lease).inspect(Gate::remove_unowned_relay)
    }

    /// Returns true if an active gate table exists, whichever process created it. A table that a dead daemon has left
    /// keeps its addresses closed.
    ///
    /// Also returns true if the kernel has nf_tables but does not respond, because the table may then exist.
    pub fn is_installed() -> bool {
        let unsupported = [libc::EPROTONOSUPPORT, libc::EOPNOTSUPP, libc::EINVAL, libc::EPERM];
        match Netlink::open(SockProtocol::NetlinkNetFilter, 0).and_then(|socket| listing::existing_tables(&socket)) {
            Ok(tables) => tables.iter().any(|(_, is_active)| *is_active),
            Err(error) => error.raw_os_error().is_none_or(|code| !unsupported.contains(&code)),
        }
    }

    /// Removes the table that a dead daemon has left, so that its addresses answer unfiltered. Fails while that daemon
    /// is running.
    pub fn remove_leftover() -> Result<(), GateError> {
        if !Gate::is_installed() {
            return Ok(());
        }
        let socket = Netlink::open(SockProtocol::NetlinkNetFilter, 0)?;
        let tables: Vec<TableId> = listing::existing_tables(&socket)?.into_iter().map(|(table, _)| table).collect();
        change_tables(&socket, &tables, NftBatch::delete_table)
    }

    fn open_with_mode(owner_socket: Netlink, mode: GateMode, lease: Duration) -> Result<Gate, GateError> {
        let event_socket = Netlink::open(SockProtocol::NetlinkNetFilter, NFTABLES_EVENTS)?;
        let ticker = GateTicker::new(mode, lease)?;
        Ok(Gate {
            owner_socket,
            event_socket,
            ticker,
            mode,
            rules: GateRules { lease, ..GateRules::default() },
            virtual_macs: BTreeMap::new(),
            is_bypassed: false,
            expected_contents: None,
            open_addresses: None,
        })
    }

    /// Returns the form of the gate on this kernel.
    pub fn mode(&self) -> GateMode {
        self.mode
    }

    /// Sets the virtual MAC interface of each address that has one. The change takes effect at the next
    /// [`Gate::configure`].
    ///
    /// The gate blocks a virtual MAC interface unless one of its addresses is open. If any of its addresses is exempt
    /// from the gate, the interface is not filtered.
    pub fn set_virtual_macs(&mut self, virtual_macs: BTreeMap<ScopedIp, String>) {
        if self.virtual_macs != virtual_macs {
            (self.virtual_macs, self.open_addresses) = (virtual_macs, None);
        }
    }

    /// Makes the gate filter exactly these addresses on these interfaces (see [`crate::NetworkSnapshot::gate_interfaces`]).
    /// An intact gate is updated instead of rebuilt where possible. Returns true if it was rebuilt.
    ///
    /// Takes over the table of a dead daemon. Open addresses stay open until their lease ends, and no other address
    /// opens in between.
    pub fn configure(&mut self, addresses: &[ScopedIp], interfaces: &[String]) -> Result<bool, GateError> {
        let addresses: BTreeSet<ScopedIp> = addresses.iter().copied().collect();
        let mut virtual_macs: BTreeSet<String> = self.virtual_macs.values().cloned().collect();
        for (_, interface) in self.virtual_macs.iter().filter(|(ip, _)| !addresses.contains(ip)) {
            virtual_macs.remove(interface);
        }

        let is_reusable = virtual_macs == self.rules.virtual_macs && self.is_intact()?;
        let has_same_addresses = addresses == self.rules.addresses;
        (self.rules.addresses, self.rules.virtual_macs) = (addresses, virtual_macs);

        let is_updated = is_reusable
            && (has_same_addresses || self.try_replace_shared_rules())
            && self.change_interface_chains(interfaces).is_ok();
        if !is_updated {
            self.rules.interfaces = self.with_virtual_macs(interfaces);
            self.build_tables()?;
            if let Some(warning) = self.mode.slow_rebuild_warning(interfaces.len(), self.rules.lease) {
                tracing::warn!("{warning}");
            }
        }
        Ok(!is_updated)
    }

    /// Makes an installed gate filter exactly these interfaces. Only the chains of added and removed interfaces are
    /// touched.
    ///
    /// # Errors
    /// Fails if the gate is not installed, or the kernel refuses a change. [`Gate::configure`] must then be called.
    pub fn update_interfaces(&mut self, interfaces: &[String]) -> Result<(), GateError> {
        if self.expected_contents.is_none() {
            return Err(missing_table_error().into());
        }
        self.change_interface_chains(interfaces)
    }

    /// Returns true if the gate is installed, and its tables are as the latest build left them.
    fn is_intact(&self) -> io::Result<bool> {
        self.expected_contents.as_ref().map_or(Ok(false), |expected| Ok(*expected == self.read_tables()?))
    }

    /// Updates the addresses and the lease of an installed gate, in one transaction. Returns false if the gate must be
    /// rebuilt instead. The fallback gate has no chains for interfaces, so its rebuild costs no more than an update.
    fn try_replace_shared_rules(&self) -> bool {
        let replace = |batch: &mut NftBatch| batch.replace_shared_rules(&self.rules);
        self.mode == GateMode::Protected
            && !self.is_bypassed
            && change_tables(&self.owner_socket, self.mode.tables(), replace).is_ok()
    }

    fn change_interface_chains(&mut self, interfaces: &[String]) -> Result<(), GateError> {
        let (old, new) = (&self.rules.interfaces, self.with_virtual_macs(interfaces));
        // The hooks of the fallback gate apply to all interfaces.
        if self.mode == GateMode::Protected && *old != new {
            change_tables(&self.owner_socket, self.mode.tables(), |batch| {
                old.difference(&new).for_each(|interface| batch.delete_interface_chains(interface));
                new.difference(old).for_each(|interface| batch.add_interface_chains(&self.rules, interface));
            })?;
        }
        self.rules.interfaces = new;
        Ok(())
    }

    /// Returns the interfaces that need chains. A virtual MAC has its chains before it is created.
    fn with_virtual_macs(&self, interfaces: &[String]) -> BTreeSet<String> {
        interfaces.iter().chain(&self.rules.virtual_macs).cloned().collect()
    }

    /// Sets the lease duration, and updates an installed gate at once if the duration has changed.
    pub fn set_lease(&mut self, lease: Duration) -> Result<(), GateError> {
        if self.rules.lease != lease {
            self.rules.lease = lease;
            if self.expected_contents.is_some() && !self.try_replace_shared_rules() {
                self.build_tables()?;
            }
            // The mark of a renewal packet encodes the lease duration. Until the ticker has the new duration, it sends
            // the old mark, which no rule matches.
            self.ticker.set_lease(lease);
        }
        Ok(())
    }

    /// Returns true if the kernel has the gate's tables, and no renewal is in effect in one of them. Every gated address is then
    /// silent.
    pub fn is_blocking(&self) -> bool {
        let is_closed =
            |table: &TableId| fallback::is_gate_table_open(&self.owner_socket, *table).is_ok_and(|open| !open);
        !self.is_bypassed && self.mode.tables().iter().any(is_closed) && self.is_intact().unwrap_or(false)
    }

    /// Returns a ticker that other threads can use.
    pub fn ticker(&self) -> GateTicker {
        self.ticker.clone()
    }

    /// Renews the gate like [`GateTicker::tick`], for exactly these addresses.
    ///
    /// Other addresses are closed before the tick, and new ones are opened only after it, so that a node that freezes
    /// in between opens nothing.
    pub fn tick(
        &mut self,
        addresses: &Arc<BTreeSet<ScopedIp>>,
        remaining: &dyn Fn() -> Duration,
    ) -> io::Result<TickOutcome> {
        let is_same = self.open_addresses.as_ref() == Some(addresses);
        match &self.open_addresses {
            Some(open) if is_same || open.is_subset(addresses) => {}
            Some(open) => {
                let remaining_open: BTreeSet<ScopedIp> = open.intersection(addresses).copied().collect();
                self.set_open_addresses(remaining_open.into())?;
            }
            // Addresses that a dead daemon opened answer until their lease ends. Replace them in one step, without a
            // gap.
            None => self.set_open_addresses(addresses.clone())?,
        }

        let outcome = self.ticker.tick(remaining)?;
        if !is_same && matches!(outcome, TickOutcome::Renewed(_)) && self.open_addresses.as_ref() != Some(addresses) {
            self.set_open_addresses(addresses.clone())?;
        }
        if self.is_bypassed && matches!(outcome, TickOutcome::Renewed(_)) {
            self.end_bypass().map_err(io::Error::other)?;
        }
        Ok(outcome)
    }

    /// Replaces the set of addresses that may answer as long as the gate is renewed.
    fn set_open_addresses(&mut self, addresses: Arc<BTreeSet<ScopedIp>>) -> io::Result<()> {
        let is_unknown = self.open_addresses.is_none();
        let old = self.open_addresses.take().unwrap_or_default();
        let (removed, added): (Vec<_>, Vec<_>) =
            (old.difference(&addresses).copied().collect(), addresses.difference(&old).copied().collect());

        let result = change_tables(&self.owner_socket, self.mode.tables(), |batch| {
            if is_unknown {
                rules::ADDRESS_FAMILIES.iter().for_each(|family| batch.flush_set(family.open));
            }
            batch.remove_addresses(OPEN_SET, &removed);
            batch.add_addresses(OPEN_SET, &added);
            self.open_virtual_macs(batch, &addresses);
        });

        match result {
            Err(error) if error.refusal_code() == Some(libc::ENOENT) => Err(missing_table_error()),
            Err(error) => Err(io::Error::other(error)),
            Ok(()) => {
                self.open_addresses = Some(addresses);
                Ok(())
            }
        }
    }

    /// Closes addresses at once. After an error they may still answer, so the caller must remove them.
    pub fn close_addresses(&mut self, addresses: &[ScopedIp]) -> Result<(), GateError> {
        let mut open = self.open_addresses.as_deref().cloned().unwrap_or_default();
        open.retain(|ip| !addresses.contains(ip));

        // Add the addresses before removing them, in the same transaction. Removing an address that is not in the set
        // would otherwise fail.
        change_tables(&self.owner_socket, self.mode.tables(), |batch| {
            batch.add_addresses(OPEN_SET, addresses);
            batch.remove_addresses(OPEN_SET, addresses);
            if addresses.iter().any(|ip| self.virtual_macs.contains_key(ip)) {
                self.open_virtual_macs(batch, &open);
            }
        })?;

        self.open_addresses = self.open_addresses.take().map(|_| Arc::new(open));
        if self.is_bypassed { self.end_bypass() } else { Ok(()) }
    }

    fn open_virtual_macs(&self, batch: &mut NftBatch, open: &BTreeSet<ScopedIp>) {
        batch.open_virtual_macs(self.virtual_macs.iter().filter(|(ip, _)| open.contains(ip)).map(|(_, name)| name));
    }

    fn end_bypass(&mut self) -> Result<(), GateError> {
        change_tables(&self.owner_socket, self.mode.tables(), |batch| batch.flush_set(rules::BYPASS_SET))?;
        self.is_bypassed = false;
        self.remove_other_tables();
        Ok(())
    }

    /// Removes the gate tables of other modes and releases, and copies restored from a saved rule set. Those tables are
    /// not renewed, so they could block the addresses.
    fn remove_other_tables(&self) {
        let existing = listing::existing_tables(&self.owner_socket).unwrap_or_default();
        for (table, _) in existing.into_iter().filter(|(table, _)| !self.mode.tables().contains(table)) {
            // A failure is harmless: a copy that an nft process still owns is dormant.
            if let Err(error) = change_tables(&self.owner_socket, &[table], NftBatch::delete_table) {
                tracing::debug!("{error}");
            }
        }
    }

    /// Checks that the gate's tables are intact. This costs one system call as long as no other program changes them.
    ///
    /// A damaged gate is restored, and the error describes what was found. Addresses that should answer then need a
    /// tick at once. Call this before each tick, and when [`AsFd::as_fd`] becomes readable.
    pub fn check_integrity(&mut self) -> Result<()> {
        let is_modified = self.may_have_been_modified();
        if self.expected_contents.is_none() {
            bail!("the address gate is not installed: it was never created, or the kernel refused it");
        }
        if !is_modified {
            return Ok(());
        }

        if !self.is_bypassed {
            self.remove_other_tables();
        }
        match self.is_intact() {
            Ok(true) => return Ok(()),
            Ok(false) => {}
            Err(error) => bail!("the address gate cannot be read: {error}"),
        }

        match self.build_tables() {
            Ok(()) => {
                bail!("another program changed or removed the nftables table of the address gate; it has been restored")
            }
            Err(error) => bail!("the address gate is damaged and cannot be restored: {error}"),
        }
    }

    /// Removes the gate's tables. Call this on a clean shutdown, after the addresses have been stopped.
    pub fn uninstall(self) -> Result<(), GateError> {
        self.remove_unowned_relay();
        self.remove_other_tables();
        if self.expected_contents.is_none() {
            return Ok(());
        }
        change_tables(&self.owner_socket, self.mode.tables(), NftBatch::delete_table)
    }

    /// Removes the relay's table, which outlives its process on a kernel without table owners. It would divert the traffic of an
    /// address that returns to this node within two seconds.
    fn remove_unowned_relay(&self) {
        if self.mode == GateMode::Fallback {
            // The table does not exist in most cases.
            let _ = change_tables(&self.owner_socket, &[(rules::NETDEV, rules::relay::TABLE)], NftBatch::delete_table);
        }
    }

    /// Returns true if another program, or the removal of an interface, may have changed the gate's tables since the
    /// last call.
    fn may_have_been_modified(&self) -> bool {
        let mut is_modified = false;
        loop {
            match self.event_socket.receive() {
                Ok(messages) if messages.is_empty() => return is_modified,
                Ok(messages) => {
                    is_modified |= messages.iter().any(|message| {
                        message.port != self.owner_socket.port()
                            && ALL_GATE_TABLES.iter().any(|table| listing::concerns_table(message, *table))
                    });
                }
                // Events were lost (ENOBUFS) or the socket has failed, so the table itself must be read.
                Err(_) => return true,
            }
        }
    }

    fn build_tables(&mut self) -> Result<(), GateError> {
        let is_first = self.expected_contents.take().is_none();
        let existing = listing::existing_tables(&self.owner_socket)?;
        let is_open = |(table, is_active): &(TableId, bool)| {
            *is_active
                && !self.mode.tables().contains(table)
                && fallback::is_gate_table_open(&self.owner_socket, *table).unwrap_or(false)
        };
        self.is_bypassed = (is_first || self.is_bypassed) && existing.iter().any(is_open);

        match self.try_build_tables(&existing, true) {
            Err(error) if error.refusal_code() == Some(libc::EPERM) => return Err(GateError::OwnedByOtherProcess),
            // The table has other flags or sets, or was changed meanwhile.
            Err(GateError::Refused { .. }) => {
                self.try_build_tables(&listing::existing_tables(&self.owner_socket)?, false)?
            }
            result => result?,
        }
        if !self.is_bypassed {
            self.remove_other_tables();
        }

        // A table that was replaced has lost its open addresses.
        self.open_addresses = None;
        self.expected_contents = Some(self.read_tables()?);
        Ok(())
    }

    /// Builds the tables. With `may_reuse`, those that are active keep their sets, so that open addresses stay open.
    fn try_build_tables(&self, existing: &[(TableId, bool)], may_reuse: bool) -> Result<(), GateError> {
        let (tables, flags) = (self.mode.tables(), self.mode.table_flags());
        let mut replaced = Vec::new();
        for &(table, is_active) in existing.iter().filter(|(table, _)| tables.contains(table)) {
            let is_reused = may_reuse && is_active;
            if is_reused {
                change_tables(&self.owner_socket, &[table], |batch| batch.create_gate_table(flags))?;
            }
            replaced.push((
                table,
                is_reused.then(|| listing::chains_in_deletion_order(&self.owner_socket, table)).transpose()?,
            ));
        }

        let mut batch = NftBatch::new(SAVED_GATE_TABLE, self.owner_socket.next_sequence());
        for ((family, name), chains) in replaced {
            batch.select_table(family, name);
            match chains {
                Some(chains) => chains.iter().for_each(|chain| batch.delete_chain(chain)),
                None => batch.delete_table(),
            }
        }

        for (family, name) in tables {
            batch.select_table(*family, name);
            batch.create_gate_table(flags);
            batch.add_gate(&self.rules);
            if self.is_bypassed {
                batch.enable_bypass();
            }
        }
        commit_batch(&self.owner_socket, batch)
    }

    /// Returns the parts of the tables that another program could have changed. The kernel keeps other programs from
    /// changing a protected table, so its thousands of rules are not read.
    fn read_tables(&self) -> io::Result<Vec<Vec<u8>>> {
        match self.mode {
            GateMode::Protected => listing::table_attributes(&self.owner_socket, self.mode.tables()[0]),
            GateMode::Fallback => listing::static_contents(&self.owner_socket, self.mode.tables()),
        }
    }
}

/// Becomes readable when the node's nftables ruleset changes.
impl AsFd for Gate {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.event_socket.as_fd()
    }
}

fn missing_table_error() -> io::Error {
    io::Error::other("the address gate cannot be renewed: its nftables table is missing")
}

/// Makes the same change to each of the tables, in one transaction.
fn change_tables(owner: &Netlink, tables: &[TableId], add_messages: impl Fn(&mut NftBatch)) -> Result<(), GateError> {
    let mut batch = NftBatch::new(SAVED_GATE_TABLE, owner.next_sequence());
    for (family, name) in tables {
        batch.select_table(*family, name);
        add_messages(&mut batch);
    }
    commit_batch(owner, batch)
}

#[cfg(test)]
mod tests;
