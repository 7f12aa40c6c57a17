//! Tests of the availability figures across edits of a group.

use super::*;

#[test]
fn a_new_member_causes_an_outage_only_if_an_old_one_restarts() {
    let status = |hour, state, members: &[(&str, &str)]| {
        let mut status = status_at(hour, state, "web2");
        status.groups[0].resources = members.iter().map(|(id, _)| id.to_string()).collect();
        let member = |(id, state): &(&str, &str)| {
            let gate = (*id == "ip").then_some("shut");
            serde_json::json!({ "id": id, "agent": "", "state": state, "group": "web", "may_be_active": [], "gate": gate })
        };
        status.resources = members.iter().map(|it| serde_json::from_value(member(it)).unwrap()).collect();
        status
    };
    let cases = [
        ("ip", "starting", "started", 0),
        ("ip", "stopped", "started", 0),
        ("ip", "failed", "started", 0),
        ("ip", "blocked", "started", 0),
        ("ip", "starting", "starting", 1),
        ("disk", "starting", "started", 1),
    ];
    for (new, state, old_member, outages) in cases {
        let mut availability = Availability::default();
        availability.observe(&status(0, "started", &[("nginx", "started")]));
        availability.observe(&status(1, state, &[(new, state), ("nginx", old_member)]));
        availability.observe(&status(2, "started", &[(new, "started"), ("nginx", "started")]));
        assert_eq!(availability.views(START_MS + 3 * HOUR_MS)[0].outages.len(), outages, "{new} {old_member}");
    }
}

#[test]
fn rolling_back_an_edited_check_is_no_outage() {
    let mut availability = Availability::default();
    for (hour, state, check) in
        [(0, "started", "ok"), (1, "starting", "typo"), (2, "starting", "ok"), (3, "started", "ok")]
    {
        let mut status = status_at(hour, state, "web2");
        let member = |id, state| serde_json::json!({ "id": id, "agent": "", "state": state, "group": "web", "may_be_active": [] });
        status.resources = serde_json::from_value([member("nginx", "started"), member(check, state)].into()).unwrap();
        status.groups[0].resources = vec!["nginx".into(), check.into()];
        status.internal.checks.insert(check.into());
        availability.observe(&status);
    }
    assert_eq!(availability.views(START_MS + 4 * HOUR_MS)[0].outages.len(), 0);
}

#[test]
fn starting_a_member_that_was_disabled_or_added_in_maintenance_is_no_outage() {
    let status = |hour, state, nginx, disabled| {
        let mut status = status_at(hour, state, "web2");
        status.groups[0].resources = vec!["disk".into(), "nginx".into()];
        let member = |(id, state)| {
            let member =
                serde_json::json!({ "id": id, "agent": "", "state": state, "group": "web", "may_be_active": [] });
            hearth_api::ResourceView {
                disabled: disabled && state == "stopped",
                ..serde_json::from_value(member).unwrap()
            }
        };
        status.resources = [("disk", "started"), ("nginx", nginx)].map(member).into();
        status
    };
    for disabled in [true, false] {
        let mut availability = Availability::default();
        for (hour, state, nginx) in [(0, "started", "stopped"), (1, "starting", "starting"), (2, "started", "started")]
        {
            availability.observe(&status(hour, state, nginx, disabled));
        }
        assert_eq!(availability.views(START_MS + 3 * HOUR_MS)[0].outages, []);
    }
}
