//! Tests the texts that are stored formats: the latest change, the labels of requests, and fence confirmations.

use hearth_cib::{ChangeKind, FenceConfirmation, LastChange, RequestKind, RequestLabel};
use hearth_types::Index;

/// Harm: a text is reworded, and the nodes of a mixed cluster compute different digests from the same log.
#[test]
fn stored_texts_never_change() {
    for (kind, stored) in [
        (ChangeKind::Moved, "{} moved to {}: {}"),
        (ChangeKind::Stopped, "{} stopped on {}: {}"),
        (ChangeKind::ForcedEpoch, "epoch {} of {}, under permit {}"),
        (ChangeKind::Epoch, "epoch {} of {}"),
        (ChangeKind::FailureExpired, "the failed {} of {} on {} no longer counts"),
        (ChangeKind::MoveRequested, "{}: {}"),
        (ChangeKind::AllCleared, "all failures and moves by hand were cleared"),
        (ChangeKind::GroupCleared, "failures of {} were cleared"),
        (ChangeKind::Configured, "new configuration: {} groups on {} nodes"),
        (ChangeKind::MaintenanceBegan, "maintenance of {} was begun by {}"),
        (ChangeKind::MaintenanceEnded, "maintenance of {} was ended by {}"),
        (ChangeKind::Joined, "{} joined"),
        (ChangeKind::PeerLost, "{} was lost; its peer continues alone ({})"),
        (ChangeKind::Lost, "{} was lost"),
        (ChangeKind::Renewed, "{} stays a member"),
        (ChangeKind::LeaseExpired, "the lease of {} has expired"),
        (ChangeKind::Reset, "the watchdog of {} has reset it"),
        (ChangeKind::Resigned, "{} started without its saved state"),
        (ChangeKind::Fenced, "{} is off: {}"),
        (ChangeKind::Left, "{} shut down cleanly"),
        (ChangeKind::Unclean, "{} is unclean: {}"),
        (ChangeKind::Clean, "{} is clean again"),
        (ChangeKind::Overridden, "{} by {}"),
        (ChangeKind::Rewritten, "resources.crm was changed"),
        (ChangeKind::VersionAdded, "configuration version {} by {} on {}"),
        (ChangeKind::ProtocolRaised, "protocol version {} is in use"),
    ] {
        assert_eq!(kind.template(), stored);
    }
}

#[test]
fn a_stored_change_is_reworded_for_display() {
    let describe = |text: &str| LastChange { index: Index(1), text: text.into() }.display_text();
    for (stored, displayed) in [
        ("a was lost", "a went down"),
        ("epoch moved to b: a is out of memory", "epoch was assigned to b: a is out of memory"),
        (
            "a was lost; its peer continues alone (fenced)",
            "a went down; its peer continued without it (permit: fenced)",
        ),
        ("epoch 2/b/2d of b, under permit fenced", "epoch 2/b/2d began; voters: b (permit: fenced)"),
        ("epoch 3/b/2d of a and b", "epoch 3/b/2d began; voters: a and b"),
        ("maintenance of {} was begun by root on a", "maintenance mode for {} was turned on by root on a"),
        ("all failures and moves by hand were cleared", "all failures and manual moves were cleared"),
    ] {
        assert_eq!(describe(stored), displayed);
    }
    for unchanged in ["", "a joined", "a is off: its power was lost", "epoch stopped on b: a is out of memory"] {
        assert_eq!(describe(unchanged), unchanged);
    }
}

/// Harm: a node of another release mistakes a failback for a move, or ignores the end of a quarantine.
#[test]
fn request_labels_keep_their_stored_form() {
    for (kind, requester, stored) in [
        (RequestKind::Move, "root on a as a drill", "move by root on a as a drill"),
        (RequestKind::Takeover, "root", "takeover by root"),
        (RequestKind::Standby, "root", "standby by root"),
        (RequestKind::Failback, "root", "failback by root"),
        (RequestKind::Release { node: "a" }, "root", "release of a by root"),
    ] {
        let label = RequestLabel { kind, requester };
        assert_eq!(label.encode(), stored);
        assert_eq!(RequestLabel::decode(stored), Some(label));
    }
    for other in ["", "adoption", "confirmed by root", "release of a", "move reports that it was switched off"] {
        assert_eq!(RequestLabel::decode(other), None, "{other}");
    }
}

#[test]
fn fence_confirmations_keep_their_stored_form() {
    for (stored, prefix) in [
        ("ipmi reports that it was switched off", "the fence device "),
        ("pdu1 and pdu2 report that it was switched off", "the fence devices "),
        ("confirmed by root", ""),
    ] {
        let confirmation = FenceConfirmation::decode(stored);
        assert_eq!(confirmation.encode(), stored);
        assert_eq!(confirmation.to_string(), format!("{prefix}{stored}"));
    }
}
