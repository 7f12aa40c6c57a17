//! The model of the in-sync set: R-SYNC-1, R-SYNC-2, R-SYNC-3, R-SYNC-4.

use hearth_model::in_sync::{InSyncModel, Safeguard};

#[test]
fn no_acknowledged_write_is_lost() {
    for (name, model) in InSyncModel::quick_searches() {
        let outcome = model.search();
        println!("{name}: {} states", outcome.states);
        assert_eq!((outcome.violation, outcome.unreached_milestones), (None, vec![]), "{name}");
    }
}

/// Leaves the slow search without [`Safeguard::RewindOnlyFromPrimary`] to `./run model`.
#[test]
fn a_write_is_lost_without_any_one_safeguard() {
    for safeguard in Safeguard::ALL.into_iter().filter(|safeguard| *safeguard != Safeguard::RewindOnlyFromPrimary) {
        let violation = InSyncModel::without(safeguard).search().violation;
        let (property, trace) = violation.unwrap_or_else(|| panic!("{safeguard:?}: no violation"));
        println!("{safeguard:?} violates \"{property}\": {trace:?}");
        assert!(trace.len() <= 20, "{safeguard:?}: the trace has {} steps", trace.len());
    }
}
