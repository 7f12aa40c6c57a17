//! What the kernel's table holds, what it should hold, and the way from one to the other.

use crate::balance::{Change, Held, Service, Share, Shares};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// Virtual servers with what each has behind it.
pub type Table = BTreeMap<Service, (Held, Shares)>;

/// The changes that make `wanted` of `there`, which holds nobody else's. In each virtual server whoever comes enters before
/// whoever goes has left, so that at no moment nobody answers.
pub fn changes(there: &Table, wanted: &Table) -> Vec<Change> {
    let mut changes = Vec::new();
    for (service, (held, shares)) in wanted {
        let none = Shares::new();
        let before = match there.get(service) {
            Some((old, before)) => {
                if old != held {
                    changes.push(Change::Edit(*service, held.clone()));
                }
                before
            }
            None => {
                changes.push(Change::Add(*service, held.clone()));
                &none
            }
        };
        servers(*service, before, shares, &mut changes);
    }
    changes
        .extend(there.keys().filter(|service| !wanted.contains_key(service)).map(|service| Change::Remove(*service)));
    changes
}

fn servers(service: Service, before: &Shares, after: &Shares, changes: &mut Vec<Change>) {
    let differs = |address, share: &Share| before.get(address).is_some_and(|old| old != share);
    let new = after.iter().filter(|(address, _)| !before.contains_key(address));
    changes.extend(new.map(|(address, share)| Change::AddServer(service, *address, *share)));
    for is_open in [true, false] {
        let edited = after.iter().filter(|(address, share)| (share.weight > 0) == is_open && differs(*address, share));
        changes.extend(edited.map(|(address, share)| Change::EditServer(service, *address, *share)));
    }
    let gone = before.keys().filter(|address| !after.contains_key(address));
    changes.extend(gone.map(|address| Change::RemoveServer(service, *address)));
}

/// The table after some changes.
pub fn after(table: &Table, changes: &[Change]) -> Table {
    let mut table = table.clone();
    for change in changes {
        match change {
            Change::Add(service, held) => {
                table.insert(*service, (held.clone(), Shares::new()));
            }
            Change::Remove(service) => {
                table.remove(service);
            }
            _ => {
                let Some((held, shares)) = table.get_mut(&change.service()) else { continue };
                match change {
                    Change::Edit(_, new) => *held = new.clone(),
                    Change::AddServer(_, address, share) | Change::EditServer(_, address, share) => {
                        shares.insert(*address, *share);
                    }
                    Change::RemoveServer(_, address) => {
                        shares.remove(address);
                    }
                    Change::Add(..) | Change::Remove(_) => {}
                }
            }
        }
    }
    table
}
