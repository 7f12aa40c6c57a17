//! Keeps resolving the host names in ha.cf that had no response when the files were loaded, and applies their addresses.

use crate::admin::deploy::DeployService;
use crate::admin::host_facts::HostWatcher;
use crate::admin::reload::ConfigEdit;
use crate::config::host_names::{FILE_NAME, HostNames};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;

/// The pause after a refused reload, whose errors are logged each time.
const REFUSAL_PAUSE: Duration = Duration::from_secs(30);

/// Starts the task for the `names` of the running configuration. Every successful reload must replace it.
pub(super) fn spawn_resolver(names: HostNames, deploy: DeployService, host: Arc<HostWatcher>) -> JoinHandle<()> {
    for name in &names.unresolved {
        tracing::warn!(
            "`{name}` does not resolve yet; continuing with its last known addresses: {:?}",
            names.addresses[name]
        );
    }
    tokio::spawn(async move {
        let report = |names: &HostNames| {
            let unresolved = names.unresolved.iter().map(|name| (name.clone(), !names.addresses[name].is_empty()));
            host.report(|facts| facts.unresolved_names = unresolved.collect());
        };
        loop {
            let fresh = names.clone().wait_for_new_addresses(deploy.directories().state.join(FILE_NAME), report).await;
            drop(deploy.load_with_edit(ConfigEdit::Addresses(fresh)).await);
            tokio::time::sleep(REFUSAL_PAUSE).await;
        }
    })
}
