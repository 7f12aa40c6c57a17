//! Passes the weights of `hearth lvs` from the cluster state to the directors of this node.
//!
//! A running director receives each change as a request. One that starts later, or loads other real servers, reads all
//! weights from a file in the run directory.

use super::client::{director_views, query_all};
use super::listing;
use super::maintenance::parse_target;
use crate::os::spare;
use anyhow::{Context, bail};
use hearth_api::BalanceRequest;
use hearth_director::RealServerSelector;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use tokio::sync::watch;

const FILE_NAME: &str = "weights";

/// The properties of [`hearth_api::WEIGHT_SET`].
type ClusterWeights = BTreeMap<String, String>;

/// Starts the task that delivers the weights in order, and returns its input. Must be called inside the tokio runtime.
pub(crate) fn spawn_weight_forwarder(run: PathBuf) -> watch::Sender<ClusterWeights> {
    let (sender, mut receiver) = watch::channel(ClusterWeights::new());
    tokio::spawn(async move {
        let mut delivered = ClusterWeights::new();
        while receiver.changed().await.is_ok() {
            let (run, weights) = (run.clone(), receiver.borrow_and_update().clone());
            let previous = std::mem::replace(&mut delivered, weights.clone());
            // Fails only when the daemon is exiting.
            let _ = tokio::task::spawn_blocking(move || deliver_weights(&run, &previous, &weights)).await;
        }
    });
    sender
}

fn deliver_weights(run: &Path, previous: &ClusterWeights, weights: &ClusterWeights) {
    // The file comes first. A director that is not listening yet will read it afterwards.
    let text = serde_json::to_string(weights).map_err(io::Error::other);
    if let Err(error) = text.and_then(|text| spare::replace_text(&run.join(FILE_NAME), &text, 0)) {
        tracing::error!("a new director will not know the weights of `hearth lvs`: {error}");
    }

    for (server, weight) in weights.iter().filter(|(server, weight)| previous.get(*server) != Some(weight)) {
        let request = BalanceRequest::Weight { server: server.clone(), weight: weight.parse().ok() };
        for (name, error) in query_all(run, &request).into_iter().filter_map(|(name, reply)| Some((name, reply.err()?)))
        {
            tracing::warn!("{name} has not confirmed the weight of {server}: {error}");
        }
    }
}

/// Returns the weights that the daemon has delivered since the boot. `None` stands for the configured weight.
pub(super) fn read_cluster_weights(run: &Path) -> impl Iterator<Item = (RealServerSelector, Option<u16>)> + use<> {
    let bytes = std::fs::read(run.join(FILE_NAME)).unwrap_or_default();
    let weights: ClusterWeights = serde_json::from_slice(&bytes).unwrap_or_default();
    weights.into_iter().filter_map(|(server, weight)| Some((parse_target(&server)?, weight.parse().ok())))
}

/// Returns the number of active connections that this node forwards to `server`, or `None` if it still sends new ones.
pub(crate) fn count_connections(run: &Path, server: &str) -> anyhow::Result<Option<u64>> {
    let selector = parse_target(server).with_context(|| format!("`{server}` is not a valid real server address"))?;
    let active: Vec<_> = director_views(run).into_iter().filter(|view| view.is_owner).collect();
    if active.is_empty() {
        return Ok(Some(0));
    }
    if let Some(view) = active.iter().find(|view| view.virtual_servers.is_empty() && !view.errors.is_empty()) {
        bail!("{}: {}", view.file, view.errors.join("; "));
    }

    let virtual_servers = active.iter().flat_map(|view| &view.virtual_servers);
    let mut weighted = virtual_servers.flat_map(|it| &it.real_servers).filter(|real| real.weight > 0);
    if weighted.any(|real| real.address.parse().is_ok_and(|address| selector.matches(address))) {
        return Ok(None);
    }
    let table = listing::read_table().context("cannot read the IPVS table")?;
    Ok(Some(listing::active_connections(&table, |address| selector.matches(*address))))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: after an upgrade, a new director misreads the file, and sends clients to a drained server.
    #[test]
    fn the_file_of_release_0_5_0_opens() {
        let run = tempfile::tempdir().unwrap();
        let stored = r#"{"192.0.2.11":"0","192.0.2.12:80":"configured","[2001:db8::1]:443":"5"}"#;
        std::fs::write(run.path().join("weights"), stored).unwrap();

        let weights = Vec::from_iter(read_cluster_weights(run.path()).map(|(it, weight)| format!("{it} {weight:?}")));
        assert_eq!(weights, ["192.0.2.11 Some(0)", "192.0.2.12:80 None", "[2001:db8::1]:443 Some(5)"]);
    }
}
