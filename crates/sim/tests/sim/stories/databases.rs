//! A replicated database is demoted before its replicas stop, and the rate of replanning is limited.

use crate::stories::crm_cluster::layout;
use hearth_api::{AttributeScope, Request, ResourceAction};
use hearth_sim::crm::{AgentAction, JournalFact, Role, new_world};
use hearth_sim::layout::ms;
use hearth_sim::{Act, FeatureAct, Simulator, Site};

/// A promotable database and an application that depends on its primary. Stopping the application delays the demotion,
/// so a replica that failed to wait for the demotion would visibly stop first.
const DATABASE_CRM: &str = "primitive db ocf:sim:Restarting params port=1\nms dbs db\nprimitive app ocf:sim:Restarting\n\
                   order o Mandatory: dbs:promote app:start\n";
const UNRELATED_RESOURCE_CRM: &str = "primitive other ocf:sim:Restarting\n";

/// Starts a cluster, and returns it with an empty journal, together with the node of the primary.
fn start_database_cluster(nodes: usize, seed: u64) -> (Simulator, usize) {
    let mut world = new_world(&format!("{DATABASE_CRM}{UNRELATED_RESOURCE_CRM}"), nodes, seed, false, None);
    (0..nodes).for_each(|node| world.act(&Act::Start(node)));
    world.run(ms(8000));

    let promotions = journal_facts(&world).filter_map(|fact| match fact {
        JournalFact::Ended(instance, AgentAction::Start, _) if instance.role == Role::Promoted => Some(instance.node),
        _ => None,
    });
    let primary = promotions.last().expect("an instance is promoted");
    world.site.journal = Some(Vec::new());
    (world, primary)
}

fn journal_facts(world: &Simulator) -> impl Iterator<Item = &JournalFact> {
    world.site.journal.iter().flatten().map(|entry| &entry.fact)
}

/// Runs a database on two and on three nodes, calls `stop` to take it down, and asserts that the primary is demoted
/// before any instance stops.
fn assert_demotion_is_first(stop: impl Fn(&mut Simulator, usize)) {
    for (nodes, origin) in [(2, 0), (2, 1), (3, 0), (3, 2)] {
        let (mut world, _) = start_database_cluster(nodes, origin as u64);
        stop(&mut world, origin);
        world.run(ms(4000));

        let steps: Vec<&str> = journal_facts(&world)
            .filter_map(|fact| match fact {
                JournalFact::Ended(instance, AgentAction::Stop, _) if instance.role == Role::Promoted => {
                    Some("demoted")
                }
                JournalFact::Began(instance, AgentAction::Stop)
                    if instance.role == Role::Started && instance.name == "db" =>
                {
                    Some("stop")
                }
                _ => None,
            })
            .collect();
        assert_eq!(steps, [vec!["demoted"], vec!["stop"; nodes]].concat(), "{nodes} nodes, command on {origin}");
    }
}

/// Loads another resources.crm, as `hearth configure load` does.
fn load_crm(world: &mut Simulator, node: usize, text: String) {
    let variant = world.site.layout.add_crm(&text);
    world.site.layout.reverts_bad_changes = false;
    world.act(&Act::Feature(node, FeatureAct::Apply(variant)));
}

/// Harm: the primary acknowledges writes after its replicas have stopped, and another node is promoted at the next start.
#[test]
fn stopping_the_cluster_demotes_first() {
    assert_demotion_is_first(|world, node| _ = world.request(node, Request::StopAll));
}

#[test]
fn stopping_the_cluster_in_maintenance_demotes_first() {
    assert_demotion_is_first(|world, node| {
        load_crm(world, node, format!("{DATABASE_CRM}{UNRELATED_RESOURCE_CRM}property maintenance-mode=true\n"));
        world.run(ms(2000));
        world.request(node, Request::StopAll);
    });
}

#[test]
fn disabling_or_restarting_the_clone_demotes_first() {
    for action in [ResourceAction::Stop, ResourceAction::Restart] {
        let request = Request::Resource { action, name: "dbs".into(), wait: true };
        assert_demotion_is_first(|world, node| _ = world.request(node, request.clone()));
    }
}

#[test]
fn standby_of_all_nodes_demotes_first() {
    assert_demotion_is_first(|world, node| {
        let standby = |node| format!("node {} attributes standby=on\n", world.site.name(node));
        let text = world.site.nodes().map(standby).collect::<String>() + DATABASE_CRM + UNRELATED_RESOURCE_CRM;
        load_crm(world, node, text);
    });
}

#[test]
fn removing_the_clone_demotes_first() {
    assert_demotion_is_first(|world, node| load_crm(world, node, UNRELATED_RESOURCE_CRM.into()));
}

#[test]
fn changing_a_parameter_demotes_first() {
    assert_demotion_is_first(|world, node| {
        load_crm(world, node, DATABASE_CRM.replace("port=1", "port=2") + UNRELATED_RESOURCE_CRM)
    });
}

#[test]
fn a_replica_that_stops_alone_leaves_the_primary_promoted() {
    let (mut world, primary) = start_database_cluster(3, 1);
    let replica = (primary + 1) % 3;
    world.act(&Act::Stop(replica));
    assert!(world.run_until(world.site.now + ms(3000), |site| !site.hosts[replica].is_responsive()));
    assert!(
        !journal_facts(&world)
            .any(|fact| matches!(fact, JournalFact::Began(instance, _) if instance.role == Role::Promoted))
    );
}

fn set_attribute(world: &mut Simulator, node: usize, name: &str, value: &str) {
    let scope = AttributeScope::Run { node: world.site.name(node).to_owned() };
    world.request(node, Request::Attribute { of: scope, name: name.into(), value: Some(value.into()), delay_ms: 0 });
}

/// Harm: endless replanning at real-time priority starves the host.
#[test]
fn a_placement_that_keeps_changing_is_throttled_and_delays_no_failover() {
    let crm = "primitive web ocf:heartbeat:Dummy\nlocation l web 50: a\nlocation m web rule 100: near eq 1\n";
    let mut world = Simulator::with_healthy_cluster(layout(crm, 3), 1, None);
    let count =
        |site: &Site, name: &str| site.hosts[0].events.iter().filter(|logged| logged.event.name == name).count();

    for flip in 0..250 {
        set_attribute(&mut world, 1, "near", ["0", "1"][flip % 2]);
        world.run(ms(20));
    }

    let changes = count(&world.site, "group-assigned") + count(&world.site, "group-unassigned");
    // The flips may span two windows.
    assert!((24..=60).contains(&changes), "{changes} changes");

    let warns =
        |node: usize| world.site.hosts[node].events.iter().any(|logged| logged.event.name == "planning-throttled");
    assert!(world.site.nodes().any(warns));

    let runs_on = |node: usize| move |site: &Site| site.running_on(&"web".into()) == [node];
    assert!(world.run_until(world.site.now + ms(2500), runs_on(1)), "a deferred change was lost");
    world.act(&Act::Stop(1));
    assert!(world.run_until(world.site.now + ms(500), runs_on(0)), "the failover was delayed");
}
