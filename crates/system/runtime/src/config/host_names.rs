//! Resolves the host names in the configuration without depending on a name server, which may be a service of this cluster.
//!
//! A name that does not resolve at once keeps its last known addresses, and is looked up again until it resolves. A file in the
//! state directory holds those addresses as a JSON object.

use super::files::replace_atomically;
use crate::os::sys::STACK_SIZE;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The file in the state directory for the names in ha.cf.
pub(crate) const FILE_NAME: &str = "host-addresses";
/// How long one reading of the files waits for the name server in total. A restarting daemon sends no heartbeats meanwhile.
const TOTAL_WAIT: Duration = Duration::from_millis(300);
/// How long each further name may take after that, which is enough for /etc/hosts.
const MIN_WAIT: Duration = Duration::from_millis(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The host names of a configuration.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct HostNames {
    /// The addresses of each name. The list is empty if the name has never resolved.
    pub(crate) addresses: BTreeMap<String, Vec<IpAddr>>,
    /// The names whose last lookup has failed.
    pub(crate) unresolved: BTreeSet<String>,
}

/// The reason for reading the files, which decides how their names are resolved.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Occasion {
    /// The daemon is starting, so no name is an error.
    Start,
    /// The files may have been edited, so a new name must resolve.
    Reload,
    /// The names have just been looked up.
    Refresh,
}

/// The name lookups of one reading of the files.
#[derive(Debug)]
pub(crate) struct Resolver {
    occasion: Occasion,
    known: HostNames,
    deadline: Option<Instant>,
    /// The names that have been requested so far.
    pub(crate) used: HostNames,
}

impl Resolver {
    pub(crate) fn new(occasion: Occasion, known: HostNames) -> Resolver {
        Resolver { occasion, known, deadline: None, used: HostNames::default() }
    }

    /// Returns the present addresses of `host`, or else the last known ones, or else the unspecified address of each family.
    pub(crate) fn resolve(&mut self, host: &str) -> Result<Vec<IpAddr>, String> {
        let known = self.known.addresses.get(host).cloned();
        let fresh = match (self.occasion, &known) {
            (Occasion::Reload | Occasion::Refresh, None) => Some(look_up(host)?),
            (Occasion::Refresh, _) => known.clone().filter(|_| !self.known.unresolved.contains(host)),
            _ => {
                let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + TOTAL_WAIT);
                let (sender, receiver) = std::sync::mpsc::channel();
                start_lookup(host, move |addresses| drop(sender.send(addresses)));
                receiver.recv_timeout(deadline.saturating_duration_since(Instant::now()).max(MIN_WAIT)).ok()
            }
        };

        self.used.unresolved.extend(fresh.is_none().then(|| host.to_owned()));
        let addresses = fresh.or(known).unwrap_or_default();
        self.used.addresses.insert(host.to_owned(), addresses.clone());
        Ok(if addresses.is_empty() {
            vec![Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()]
        } else {
            addresses
        })
    }
}

impl HostNames {
    /// Reads the last known addresses. A missing or damaged file has none. Blocks.
    pub(crate) fn read(file: &Path) -> HostNames {
        let addresses = std::fs::read(file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        HostNames { addresses: addresses.unwrap_or_default(), unresolved: BTreeSet::new() }
    }

    async fn save(&self, file: PathBuf) {
        let addresses = self.addresses.clone();
        let write = move || {
            let is_saved = HostNames::read(&file).addresses == addresses;
            if is_saved { Ok(()) } else { replace_atomically(&file, &serde_json::to_vec(&addresses)?) }
        };
        if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
            tracing::warn!("the addresses of host names were not saved, so the next start may lack them: {error}");
        }
    }

    /// Saves the addresses, and repeats the failed lookups until one yields other addresses, which may be never. Calls `report` before
    /// each attempt.
    pub(crate) async fn wait_for_new_addresses(mut self, file: PathBuf, report: impl Fn(&HostNames)) -> HostNames {
        self.save(file.clone()).await;
        let in_use = self.addresses.clone();
        while self.addresses == in_use {
            report(&self);
            if self.unresolved.is_empty() {
                return std::future::pending().await;
            }

            tokio::time::sleep(RETRY_INTERVAL).await;
            let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
            for (host, sender) in self.unresolved.iter().zip(std::iter::repeat(sender)) {
                let name = host.clone();
                start_lookup(host, move |addresses| drop(sender.send((name, addresses))));
            }
            while let Some((host, addresses)) = receiver.recv().await {
                self.unresolved.remove(&host);
                self.addresses.insert(host, addresses);
            }
        }
        self.save(file).await;
        self
    }
}

/// Resolves a name or an address literal. Blocks for as long as the system's resolver takes.
pub(crate) fn look_up(host: &str) -> Result<Vec<IpAddr>, String> {
    let mut seen = BTreeSet::new();
    let found = (host, 0).to_socket_addrs().map_err(|error| error.to_string())?;
    Ok(found.map(|address| address.ip()).filter(|ip| seen.insert(*ip)).collect())
}

/// Resolves a name on a thread of its own, because a lookup cannot be cancelled. Drops `on_success` if the lookup fails.
fn start_lookup(host: &str, on_success: impl FnOnce(Vec<IpAddr>) + Send + 'static) {
    let (host, thread) = (host.to_owned(), std::thread::Builder::new().name("resolver".into()).stack_size(STACK_SIZE));
    drop(thread.spawn(move || look_up(&host).map(on_success)));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A name that the standard library rejects without a query.
    const UNRESOLVABLE: &str = "no\0name";

    fn known(host: &str, address: [u8; 4]) -> HostNames {
        HostNames { addresses: [(host.to_owned(), vec![address.into()])].into(), ..HostNames::default() }
    }

    #[test]
    fn stored_addresses_are_read() {
        let names =
            HostNames::read(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stored/host-addresses-1.json").as_ref());
        let gateway: Vec<IpAddr> = ["192.0.2.1", "2001:db8::1"].map(|ip| ip.parse().unwrap()).into();
        assert_eq!(names.addresses, [("gateway.example".into(), gateway), ("new.example".into(), Vec::new())].into());
    }

    /// Harm: a reload accepts a misspelt name, or no reload works while the name server is down.
    #[test]
    fn a_reload_tolerates_only_the_names_that_are_in_use() {
        assert!(Resolver::new(Occasion::Reload, HostNames::default()).resolve(UNRESOLVABLE).is_err());
        let mut resolver = Resolver::new(Occasion::Reload, known(UNRESOLVABLE, [192, 0, 2, 1]));
        assert_eq!(resolver.resolve(UNRESOLVABLE), Ok(vec![[192, 0, 2, 1].into()]));
        assert!(resolver.used.unresolved.contains(UNRESOLVABLE));
    }

    /// Harm: with a slow name server, the reload that applies a new address fails to resolve the name, and is repeated for ever.
    #[test]
    fn a_refresh_does_not_repeat_the_lookups() {
        let names = known(UNRESOLVABLE, [192, 0, 2, 1]);
        let mut resolver = Resolver::new(Occasion::Refresh, names.clone());
        assert!(resolver.resolve(UNRESOLVABLE).is_ok());
        assert_eq!(resolver.used, names);
    }
}
