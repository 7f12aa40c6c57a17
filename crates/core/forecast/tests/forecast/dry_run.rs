//! Dry runs from an empty cluster.

use crate::host;
use hearth_cib::{Entry, Report, ReportKind};
use hearth_config::Config;
use hearth_forecast::dry_run::{DryRunEvent, DryRunTrace, InitialState, dry_run};
use hearth_types::{AgentClass, NodeName};
use std::time::Duration;

fn parse_config(crm: &str) -> Config {
    let parsed = host::parse_crm(crm);
    parsed.config.unwrap_or_else(|| panic!("{:?}", parsed.diagnostics))
}

/// Runs the events. Only the parameter `level` is reloadable.
fn run_events(events: &[DryRunEvent<'_>]) -> DryRunTrace {
    let state = InitialState::empty(&[NodeName::new("a"), NodeName::new("b")]);
    let trace = dry_run(&state, events, &|_, changed| changed == ["level"]).expect("a valid configuration");
    assert!(trace.is_settled);
    trace
}

/// Returns the actions that follow the event with that index.
fn actions_after_event(trace: &DryRunTrace, event: usize) -> String {
    let calls = trace.actions().filter(|call| call.event == event);
    calls.map(|call| format!("{} {} {}", call.action(), call.resource(), call.node)).collect::<Vec<_>>().join(", ")
}

fn actions_after_change(old: &str, new: &str) -> String {
    actions_after_event(
        &run_events(&[DryRunEvent::Configure(&parse_config(old)), DryRunEvent::Configure(&parse_config(new))]),
        1,
    )
}

#[test]
fn a_first_start_promotes_and_then_starts_what_depends_on_the_role() {
    let config = parse_config(
        "primitive db ocf:site:db\nms dbs db meta notify=true\nlocation l dbs role=Promoted 100: b\n\
         primitive ip IPaddr2 params ip=10.0.0.50 cidr_netmask=24 nic=eth0\n\
         colocation c inf: ip dbs:Promoted\norder o Mandatory: dbs:promote ip:start\n",
    );
    let trace = run_events(&[DryRunEvent::Configure(&config)]);
    assert_eq!(actions_after_event(&trace, 0), "start db a, start db b, promote db b, start ip b");
    let placement = trace.placement.iter().flat_map(|(id, nodes)| nodes.iter().map(move |node| format!("{id}={node}")));
    assert_eq!(placement.collect::<Vec<_>>(), ["db:promoted=b", "db@a=a", "db@b=b", "ip=b"]);
    assert!(trace.assumed_scores.contains("db"));
}

#[test]
fn config_change_affects_only_the_changed_resources() {
    let web = "primitive web ocf:site:web params port=80 level=1\nlocation l web 100: a\n";
    assert_eq!(actions_after_change(web, &web.replace("level=1", "level=2")), "reload web a");
    assert_eq!(actions_after_change(web, &web.replace("port=80", "port=81")), "stop web a, start web a");
    assert_eq!(actions_after_change(web, &web.replace("100: a", "100: b")), "stop web a, start web b");
    assert_eq!(actions_after_change(web, &web.replace("port=80 level=1", "level=1 port=80")), "");
    assert_eq!(actions_after_change(&format!("{web}primitive old ocf:site:web\n"), web), "stop old b");
}

#[test]
fn a_move_of_a_migratable_resource_is_a_migration() {
    let vm = "primitive vm ocf:site:vm meta allow-migrate=true\nlocation l vm 100: a\n";
    assert_eq!(
        actions_after_change(vm, &vm.replace("100: a", "100: b")),
        "migrate_to vm a, migrate_from vm b, stop vm a"
    );
}

#[test]
fn a_crash_is_repaired_when_the_monitor_finds_it() {
    let config = parse_config("primitive web ocf:site:web op monitor interval=60s\nlocation l web 100: a\n");
    let node = NodeName::new("a");
    let trace = run_events(&[
        DryRunEvent::Configure(&config),
        DryRunEvent::Crash("web", &node),
        DryRunEvent::Wait(Duration::from_secs(90)),
    ]);
    assert_eq!(
        (actions_after_event(&trace, 1), actions_after_event(&trace, 2)),
        (String::new(), "stop web a, start web a".to_owned())
    );
}

/// Harm: the stop of the old resource ends the service that the new one has adopted, and nothing starts it again.
#[test]
fn a_group_that_is_cloned_or_no_longer_cloned_is_running_afterwards() {
    let group =
        "primitive disk ocf:site:disk\nprimitive web ocf:site:web\ngroup site disk web\nlocation l site 100: a\n";
    let (plain, cloned) = (parse_config(group), parse_config(&format!("{group}clone sites site\n")));
    for (old, new) in [(&plain, &cloned), (&cloned, &plain)] {
        let trace = run_events(&[DryRunEvent::Configure(old), DryRunEvent::Configure(new)]);
        assert_eq!(trace.placement.len(), new.resources.resources().count(), "{}", actions_after_event(&trace, 1));
        assert!(trace.placement.values().all(|nodes| nodes.len() == 1), "{:?}", trace.placement);
        let on_a = trace.actions().filter(|call| call.event == 1 && call.node.as_str() == "a");
        let on_a: Vec<String> = on_a.map(|call| format!("{} {}", call.action(), call.resource())).collect();
        assert_eq!(on_a, ["stop web", "stop disk", "start disk", "start web"], "{}", actions_after_event(&trace, 1));
    }
}

/// Harm: the plan for the end of a maintenance promises that nothing stops, and a change made during it restarts a database.
#[test]
fn trace_reports_when_management_resumes() {
    let web = "primitive web ocf:site:web\nlocation l web 100: a\n";
    let managed = parse_config(web);
    for setting in
        ["property maintenance-mode=true", "rsc_defaults is-managed=false", "node a attributes maintenance=on"]
    {
        let unmanaged = parse_config(&format!("{web}{setting}\n"));
        let events =
            [DryRunEvent::Configure(&managed), DryRunEvent::Configure(&unmanaged), DryRunEvent::Configure(&managed)];
        assert!(!run_events(&events[..2]).resumes_management && run_events(&events).resumes_management, "{setting}");
    }
}

/// Harm: the plan fences a node for a stop that had to be forced long ago, and so announces moves that never happen.
#[test]
fn an_old_forced_stop_changes_no_plan() {
    let config = parse_config("primitive web ocf:site:web\nlocation home web 100: a\n");
    let mut initial = InitialState::empty(&config.cluster.nodes);
    let report = Report {
        node: "a".into(),
        incarnation: Default::default(),
        number: 1,
        resource: "web".into(),
        up_to_assignment: Default::default(),
        kind: ReportKind::StopForced { message: "it ignored SIGTERM".into() },
        wall_ms: None,
    };
    let (state, nodes) = (&mut initial.cluster_state, config.cluster.nodes.clone());
    for entry in [Entry::Configure { model: config.resources.clone(), digest: 0, nodes }, Entry::Report(report)] {
        state.apply(state.applied.next(), &entry).unwrap();
    }
    assert_eq!(state.failures.len(), 1);

    let trace = dry_run(&initial, &[DryRunEvent::Configure(&config)], &|_, _| false).unwrap();
    assert_eq!(actions_after_event(&trace, 0), "start web a");
}

/// Harm: a mistyped member holds up its group, and the plan of the rollback omits the starts that restore the service.
#[test]
fn a_plan_starts_the_members_that_a_pending_start_has_held_up() {
    // The start of a check is cancelled, but that of a service has to finish.
    assert_eq!(rollback_plan("ocf:hearth:check params test=/bin/false"), "start web a, stop typo a, start mail a");
    assert_eq!(rollback_plan("ocf:site:typo"), "start typo a, stop typo a, start web a, start mail a");
}

/// Returns the actions that follow the removal of a starting member with this agent, which later members are waiting for.
fn rollback_plan(agent: &str) -> String {
    let primitives = "primitive db ocf:site:db\nprimitive web ocf:site:web\nprimitive mail ocf:site:mail\n";
    let good = parse_config(&format!("{primitives}group shop db web mail\n"));
    let bad = parse_config(&format!("{primitives}primitive typo {agent}\ngroup shop db typo web mail\n"));

    let mut initial = InitialState::empty(&good.cluster.nodes);
    initial.view.model = bad.model.clone();
    let state = &mut initial.cluster_state;
    let mut entries =
        vec![Entry::Configure { model: bad.resources.clone(), digest: 0, nodes: bad.cluster.nodes.clone() }];
    entries.extend(["a", "b"].map(|node| Entry::Probed { node: node.into(), incarnation: Default::default() }));
    entries.push(Entry::Assign { group: "shop".into(), node: "a".into(), reason: String::new() });
    for entry in entries {
        state.apply(state.applied.next(), &entry).unwrap();
    }
    for (number, (resource, kind)) in
        (1..).zip([("db", ReportKind::Started), ("web", ReportKind::Stale), ("mail", ReportKind::Stale)])
    {
        let report = Report {
            node: "a".into(),
            incarnation: Default::default(),
            number,
            resource: resource.into(),
            up_to_assignment: hearth_types::AssignmentId(state.applied.0),
            kind,
            wall_ms: None,
        };
        state.apply(state.applied.next(), &Entry::Report(report)).unwrap();
    }

    actions_after_event(&dry_run(&initial, &[DryRunEvent::Configure(&good)], &|_, _| false).unwrap(), 0)
}

/// Harm: after a script was added while the DC lacked it, every plan announces a restart that never happens.
#[test]
fn an_init_script_of_unknown_class_is_not_restarted() {
    let [before, after] = [AgentClass::Heartbeat, AgentClass::Lsb].map(|class| {
        let mut config = parse_config("primitive web lsb:web\n");
        config.resources.groups[0].resources[0].class = class;
        config
    });
    let trace = run_events(&[DryRunEvent::Configure(&before), DryRunEvent::Configure(&after)]);
    assert_eq!([0, 1].map(|event| actions_after_event(&trace, event)), ["start web a", ""]);
}
