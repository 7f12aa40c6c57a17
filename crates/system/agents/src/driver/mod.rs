//! The kinds of drivers that run resources.

use crate::balance::{self, BalanceOps};
use crate::filesystem::Mount;
use hearth_types::{AddressSpec, ResourceKind, ResourceSpec, VirtualMac};

/// The driver of a resource, with its arguments. The stored [`ResourceKind`] counts the last five as scripts.
pub(crate) enum Driver<'a> {
    Address(&'a AddressSpec),
    Filesystem(Mount),
    VirtualMac(VirtualMac),
    Balance(&'static dyn BalanceOps),
    Check,
    Replicated,
    /// A script, an OCF agent or a systemd unit.
    Script,
}

impl Driver<'_> {
    pub(crate) fn for_resource(spec: &ResourceSpec) -> Driver<'_> {
        match &spec.kind {
            ResourceKind::Address(address) => Driver::Address(address),
            ResourceKind::Filesystem { device, directory, fstype, options } => {
                Driver::Filesystem(Mount::new(device, directory, fstype, options))
            }
            ResourceKind::Script if spec.is_check() => Driver::Check,
            ResourceKind::Script if spec.is_replicated() => Driver::Replicated,
            ResourceKind::Script => (balance::backend_for(spec).map(Driver::Balance))
                .or_else(|| spec.virtual_mac().map(Driver::VirtualMac))
                .unwrap_or(Driver::Script),
        }
    }
}
