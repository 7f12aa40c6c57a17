//! Computes the changes between the actual and the desired contents of the kernel's IPVS table.

use crate::balance::{Change, Destination, Destinations, Service, ServiceSettings};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// The virtual servers in the kernel's table, each with its settings and real servers.
pub type Table = BTreeMap<Service, (ServiceSettings, Destinations)>;

/// Returns the changes that turn `current` into `desired`. `current` must not contain the entries of other programs.
///
/// Within each virtual server, real servers are added or enabled before others are disabled or removed, so that there
/// is no moment without a server.
pub fn diff(current: &Table, desired: &Table) -> Vec<Change> {
    let mut changes = Vec::new();
    for (service, (settings, destinations)) in desired {
        let empty = Destinations::new();
        let before = match current.get(service) {
            Some((old, before)) => {
                if old != settings {
                    changes.push(Change::Edit(*service, settings.clone()));
                }
                before
            }
            None => {
                changes.push(Change::Add(*service, settings.clone()));
                &empty
            }
        };
        diff_servers(*service, before, destinations, &mut changes);
    }
    changes.extend(
        current.keys().filter(|service| !desired.contains_key(service)).map(|service| Change::Remove(*service)),
    );
    changes
}

fn diff_servers(service: Service, before: &Destinations, after: &Destinations, changes: &mut Vec<Change>) {
    let differs = |address, destination: &Destination| before.get(address).is_some_and(|old| old != destination);
    let new = after.iter().filter(|(address, _)| !before.contains_key(address));
    changes.extend(new.map(|(address, destination)| Change::AddServer(service, *address, *destination)));
    for accepts_connections in [true, false] {
        let edited = after.iter().filter(|(address, destination)| {
            (destination.weight > 0) == accepts_connections && differs(*address, destination)
        });
        changes.extend(edited.map(|(address, destination)| Change::EditServer(service, *address, *destination)));
    }
    let removed = before.keys().filter(|address| !after.contains_key(address));
    changes.extend(removed.map(|address| Change::RemoveServer(service, *address)));
}

/// Returns the table that results from applying `changes`.
pub fn apply(table: &Table, changes: &[Change]) -> Table {
    let mut table = table.clone();
    for change in changes {
        match change {
            Change::Add(service, settings) => {
                table.insert(*service, (settings.clone(), Destinations::new()));
            }
            Change::Remove(service) => {
                table.remove(service);
            }
            _ => {
                let Some((settings, destinations)) = table.get_mut(&change.service()) else { continue };
                match change {
                    Change::Edit(_, new) => *settings = new.clone(),
                    Change::AddServer(_, address, destination) | Change::EditServer(_, address, destination) => {
                        destinations.insert(*address, *destination);
                    }
                    Change::RemoveServer(_, address) => {
                        destinations.remove(address);
                    }
                    Change::Add(..) | Change::Remove(_) => {}
                }
            }
        }
    }
    table
}
