//! Computes the changes between the actual and the desired contents of the kernel's IPVS table.

use crate::balance::{Destination, Destinations, Service, ServiceSettings, TableChange};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// The virtual servers in the kernel's table, each with its settings and real servers.
pub type Table = BTreeMap<Service, (ServiceSettings, Destinations)>;

/// Returns the changes that turn `current` into `desired`. `current` must not contain the entries of other programs.
///
/// Within each virtual server, real servers are added or enabled before others are disabled or removed, so that there
/// is no moment without a server.
pub fn diff_tables(current: &Table, desired: &Table) -> Vec<TableChange> {
    let mut changes = Vec::new();
    for (service, (settings, destinations)) in desired {
        let empty = Destinations::new();
        let before = match current.get(service) {
            Some((old, before)) => {
                if old != settings {
                    changes.push(TableChange::Edit(*service, settings.clone()));
                }
                before
            }
            None => {
                changes.push(TableChange::Add(*service, settings.clone()));
                &empty
            }
        };
        diff_servers(*service, before, destinations, &mut changes);
    }
    changes.extend(
        current.keys().filter(|service| !desired.contains_key(service)).map(|service| TableChange::Remove(*service)),
    );
    changes
}

fn diff_servers(service: Service, before: &Destinations, after: &Destinations, changes: &mut Vec<TableChange>) {
    let differs = |address, destination: &Destination| before.get(address).is_some_and(|old| old != destination);
    let new = after.iter().filter(|(address, _)| !before.contains_key(address));
    changes.extend(new.map(|(address, destination)| TableChange::AddServer(service, *address, *destination)));
    for accepts_connections in [true, false] {
        let edited = after.iter().filter(|(address, destination)| {
            (destination.weight > 0) == accepts_connections && differs(*address, destination)
        });
        changes.extend(edited.map(|(address, destination)| TableChange::EditServer(service, *address, *destination)));
    }
    let removed = before.keys().filter(|address| !after.contains_key(address));
    changes.extend(removed.map(|address| TableChange::RemoveServer(service, *address)));
}

/// Returns the table that results from applying `changes`.
pub fn apply_changes(table: &Table, changes: &[TableChange]) -> Table {
    let mut table = table.clone();
    for change in changes {
        match change {
            TableChange::Add(service, settings) => {
                table.insert(*service, (settings.clone(), Destinations::new()));
            }
            TableChange::Remove(service) => {
                table.remove(service);
            }
            _ => {
                let Some((settings, destinations)) = table.get_mut(&change.service()) else { continue };
                match change {
                    TableChange::Edit(_, new) => *settings = new.clone(),
                    TableChange::AddServer(_, address, destination)
                    | TableChange::EditServer(_, address, destination) => {
                        destinations.insert(*address, *destination);
                    }
                    TableChange::RemoveServer(_, address) => {
                        destinations.remove(address);
                    }
                    TableChange::Add(..) | TableChange::Remove(_) => {}
                }
            }
        }
    }
    table
}
