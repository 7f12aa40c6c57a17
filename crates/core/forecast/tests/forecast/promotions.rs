//! Tests that a cluster converges although promotion scores appear only while it is starting.

use crate::host;
use hearth_forecast::HealthyPreview;
use hearth_forecast::dry_run::{DryRunEvent, InitialState, Simulation, dry_run};
use hearth_model::Role;
use hearth_types::NodeName;

/// Harm: each time the only instance reports its score, it is moved to another node.
#[test]
fn a_single_instance_converges_although_a_resource_avoids_its_promoted_role() {
    let crm = "primitive ip Dummy\nprimitive x Dummy\ngroup g ip x\nprimitive y Dummy\nprimitive z Dummy\n\
               primitive w Dummy\nclone ws w\nprimitive db Dummy\nms dbs db meta clone-max=1\n\
               primitive f stonith:fence_pdu params pcmk_host_list=a,b,c\n\
               location l1 g 10: a\nlocation l2 dbs 20: b\n\
               colocation c1 -inf: y g\ncolocation c2 -inf: g dbs:Promoted\ncolocation c3 -inf: z ws\n\
               order o1 dbs:promote g:start\norder o2 ws z\norder o3 Mandatory: ( ws dbs ) y\n\
               rsc_defaults resource-stickiness=100\n";
    let config = host::parse_crm_for_nodes("a b c", crm).config.expect("the configuration is valid");
    let empty = InitialState::empty(&["a", "b", "c"].map(NodeName::new));
    let trace = dry_run(&empty, &[DryRunEvent::Configure(&config)], &|_, _| true).expect("the configuration is valid");
    assert!(trace.is_settled);
    assert_eq!(trace.actions().filter(|call| call.action() == "stop").count(), 0);
}

/// Harm: `hearth check` mistakes the end of a chain of promotions for a resource that cannot run.
#[test]
fn the_preview_follows_a_chain_of_promotions_to_its_end() {
    let clone = |number| format!("primitive p{number} Dummy\nms c{number} p{number}\n");
    let order = |number| format!("order o{number} Mandatory: c{}:promote c{number}:start\n", number - 1);
    let crm: String = (0..5).map(clone).chain((1..5).map(order)).collect();
    let config = host::parse_crm(&crm).config.expect("the configuration is valid");
    let preview = HealthyPreview::offline(&config).with_nodes(&config.cluster.nodes).settled();
    assert!(preview.node_of(&"c4:promoted".into()).is_some());
}

/// Returns the nodes on which `db` is promoted, if its agent gives b a low score and c a high one.
fn promoted_nodes(crm: &str, score_of_a: &str) -> Vec<String> {
    let mut simulation = Simulation::new(&hearth_crm::read(crm).0, &["a", "b", "c"].map(String::from), None);
    simulation.set_promotion_scores("db", &[("a", score_of_a), ("b", "5"), ("c", "1000")]).expect("known names");
    simulation.settle();
    let instances = simulation.placement().into_iter().filter(|(name, _)| name == "db").flat_map(|(_, nodes)| nodes);
    instances.filter(|(_, instance)| instance.role == Role::Promoted).map(|(node, _)| node).collect()
}

/// Harm: the primary is demoted because a replica has lost its score, although its dependents can run nowhere.
#[test]
fn the_preferences_behind_a_banned_dependent_do_not_outweigh_the_scores() {
    let crm = "primitive db Dummy\nms dbs db\nprimitive ip Dummy\nprimitive app Dummy\ngroup g ip\nlocation l app 20: b\n\
               colocation c1 inf: g dbs:Promoted\ncolocation c2 inf: app g\nlocation never ip rule -inf: defined #uname\n";
    for score_of_a in ["5", "-1"] {
        assert_eq!(promoted_nodes(crm, score_of_a), ["c"], "with the score {score_of_a} on a");
    }
}
