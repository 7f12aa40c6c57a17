//! Starting and stopping a director's virtual servers.
//!
//! The director counts as active from before its first change to the kernel's table until a read of the table has
//! confirmed the stop. The role file and the list of installed services carry this across a crash.

use super::DirectorProcess;
use super::connections::ScanState;
use crate::director::kernel;
use anyhow::{Context, anyhow, bail};
use hearth_director::balance::{Service, TableChange};
use hearth_director::{DirectorRole, Input};
use hearth_lvs::Ipvs;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};

const TABLE_ERROR: &str = "cannot read the IPVS table";
const RUN_DIRECTORY_ERROR: &str = "cannot write to the run directory";

impl DirectorProcess {
    /// Handles a start command.
    pub(super) async fn activate(&mut self) -> anyhow::Result<String> {
        if self.config_error.is_some() {
            // A host name in the file may not have resolved when this process started.
            self.reload().await?;
        }
        let result = self.install_services();
        if !self.translated_pairs.is_empty() {
            // A FULLNAT connection is reset if its real server sends a packet before the translation is restored.
            self.wait_briefly_for_scan().await;
        }
        result
    }

    /// Handles a stop command.
    pub(super) async fn deactivate(&mut self) -> anyhow::Result<String> {
        if self.assigned_role == Some(DirectorRole::Active) {
            self.hand_over_connections().await;
        }
        self.scans = ScanState::default();
        self.uninstall_services()
    }

    /// Adds the virtual servers to the kernel's table.
    pub(super) fn install_services(&mut self) -> anyhow::Result<String> {
        if let Some(reason) = &self.config_error {
            bail!("{reason}");
        }

        self.open_ipvs()?;
        self.run_files.save_role(DirectorRole::Active).context(RUN_DIRECTORY_ERROR)?;
        self.is_active = true;

        self.prepare_owner(self.director.servers());
        (self.seen_addresses, self.addresses_missing_since) = (BTreeSet::new(), None);
        self.apply_role(DirectorRole::Active)?;
        self.update_translation();
        self.start_takeover_scan();

        let present = self.read_managed_services()?;
        let count = present.len();
        self.record_installed(present);
        match count {
            // A virtual server that the kernel rejects is reported, but does not stop the others.
            0 if !self.director.servers().is_empty() => Err(self.kernel_error_or("the IPVS table is still empty")),
            _ => Ok(format!("{count} virtual servers are in the kernel's table")),
        }
    }

    /// Removes the virtual servers from the kernel's table. Fails unless their absence is confirmed.
    fn uninstall_services(&mut self) -> anyhow::Result<String> {
        match self.open_ipvs() {
            Err(error) if error.kind() != ErrorKind::Unsupported => return Err(error).context(TABLE_ERROR),
            _ => {}
        }

        self.apply_role(DirectorRole::Standby)?;
        self.update_translation();
        if !self.read_managed_services()?.is_empty() {
            return Err(self.kernel_error_or("virtual servers remain in the IPVS table"));
        }

        self.run_files.save_role(DirectorRole::Standby).context(RUN_DIRECTORY_ERROR)?;
        self.is_active = false;
        self.record_installed(BTreeSet::new());
        self.reconcile_sync_daemons();
        Ok("none of its virtual servers is in the kernel's table".into())
    }

    fn open_ipvs(&mut self) -> io::Result<()> {
        if self.ipvs.is_none() {
            self.ipvs = Some(Ipvs::open()?);
        }
        Ok(())
    }

    fn apply_role(&mut self, role: DirectorRole) -> anyhow::Result<()> {
        self.director.inherit_services(self.installed_services.iter().copied());
        self.check_table()?;
        self.handle_input(Input::Role(role));
        self.assigned_role = Some(role);
        Ok(())
    }

    /// Returns the services in the kernel's table that this director has installed or is configured with.
    fn read_managed_services(&self) -> anyhow::Result<BTreeSet<Service>> {
        let Some(ipvs) = &self.ipvs else { return Ok(BTreeSet::new()) };
        let table = kernel::read_table(ipvs).context(TABLE_ERROR)?;
        let is_unknown = self.is_active && self.installed_services.is_empty() && !table.is_empty();
        if let Some(reason) = self.config_error.as_ref().filter(|_| is_unknown) {
            bail!("cannot identify this director's virtual servers until its file is fixed: {reason}");
        }
        let is_configured = |service: &Service| self.director.servers().iter().any(|server| server.service == *service);
        Ok(table
            .into_keys()
            .filter(|service| self.installed_services.contains(service) || is_configured(service))
            .collect())
    }

    fn kernel_error_or(&self, fallback: &str) -> anyhow::Error {
        anyhow!("{}", self.kernel_error.as_deref().unwrap_or(fallback))
    }

    /// Applies changes to the kernel's table.
    pub(super) fn apply_changes(&mut self, changes: &[TableChange]) {
        let added = changes.iter().filter(|change| matches!(change, TableChange::Add(..))).map(TableChange::service);
        self.record_installed(self.installed_services.iter().copied().chain(added).collect());

        let Some(ipvs) = &self.ipvs else { return };
        self.kernel_error =
            ipvs.apply_changes(changes).err().map(|(change, error)| kernel::describe_rejection(&change, &error));
        if let Some(reason) = &self.kernel_error {
            return tracing::error!("{reason}");
        }

        let remains = |service: &Service| !changes.contains(&TableChange::Remove(*service));
        self.record_installed(self.installed_services.iter().copied().filter(remains).collect());
    }

    fn record_installed(&mut self, services: BTreeSet<Service>) {
        if services != self.installed_services {
            self.installed_services = services;
            if let Err(error) = self.run_files.save_services(&self.installed_services) {
                self.warn_once(format!("{RUN_DIRECTORY_ERROR}: {error}"));
            }
        }
    }
}
