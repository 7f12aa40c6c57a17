//! Tests the forms of rules and constraints that a translation from XML produces.

use hearth_crm::{Level, allows_start, read};
use hearth_forecast::dry_run::Simulation;

const NODE_DEFINITIONS: &str = "node OAK attributes kernel=6.10 rack=1.0\nnode ash attributes kernel=6.9.0 rack=2\n";
const RESOURCE_DEFINITIONS: &str = "primitive a Dummy\nprimitive b Dummy\n";

/// Returns where a resource runs on the nodes ash and oak; `*` marks a promoted instance.
fn simulated_nodes_of(resource: &str, text: &str) -> String {
    let (model, diagnostics) = read(&format!("{NODE_DEFINITIONS}{RESOURCE_DEFINITIONS}{text}\n"));
    assert!(diagnostics.iter().all(|diagnostic| diagnostic.level == Level::Note), "{text}: {diagnostics:?}");
    let placement = Simulation::start(&model, &["ash".to_owned(), "oak".to_owned()], None).placement();
    let mark = |name: &str| if name == "Promoted" { "*" } else { "" };
    let nodes = placement[resource].iter().map(|(node, state)| format!("{node}{}", mark(&state.to_string())));
    nodes.collect::<Vec<_>>().join(" ")
}

/// The `node` lines differ from the cluster's node list in order and in case.
#[test]
fn rules_compare_as_in_pacemaker() {
    for (rule, node) in [
        ("kernel version:gt 6.9", "oak"),
        ("kernel version:eq 6.9", "ash"),
        ("kernel gt 6.2", "ash"),
        ("#uname eq Oak", "oak"),
        ("rack eq 1", ""),
        ("kernel integer:eq 6 and rack gt 1x", "ash"),
        ("rack number:gt 15e-1", "ash"),
        ("rack number:eq 1", "oak"),
        ("defined rack and ( rack eq 3 or kernel eq 6.10 )", "oak"),
        ("( rack eq 2 and kernel eq 5 ) or #uname eq rule", ""),
    ] {
        let text = format!("property symmetric-cluster=false\nlocation l a rule 5.0: {rule}");
        assert_eq!(simulated_nodes_of("a", &text), node, "{rule}");
    }
}

#[test]
fn a_location_applies_to_a_negated_pattern_and_to_a_role_in_braces() {
    let ban = "location l /!^b/ rule -inf: defined rack";
    assert_eq!((simulated_nodes_of("a", ban), simulated_nodes_of("b", ban)), (String::new(), "ash".into()));
    assert_eq!(simulated_nodes_of("a", "ms m a\nlocation l { m:Promoted } -inf: ash"), "ash oak*");
}

#[test]
fn one_instance_satisfies_an_order_that_does_not_require_all() {
    let order = "clone ca a\nclone cb b meta interleave=true\nlocation l ca -inf: oak\norder o Mandatory: ca cb";
    assert_eq!(simulated_nodes_of("b", order), "ash");
    assert_eq!(simulated_nodes_of("b", &format!("{order} require-all=false")), "ash oak");
}

/// Guards against promoting a database without the address that it needs, and against starting that address next to an
/// unpromoted instance.
#[test]
fn a_blocked_start_or_promotion_blocks_its_colocated_roles() {
    let base = "primitive off Dummy meta target-role=Stopped\nms m a\n";
    assert_eq!(
        simulated_nodes_of("a", &format!("{base}order o Mandatory: off b\ncolocation c inf: m:Promoted b")),
        "ash oak"
    );
    let blocked = format!("{base}order o Mandatory: off:start m:promote\ncolocation c inf: b m:Promoted");
    assert_eq!(simulated_nodes_of("b", &blocked), "");
}

#[test]
fn a_tag_without_members_constrains_nothing() {
    assert_eq!(simulated_nodes_of("a", "tag none:\ncolocation c inf: a ( none sequential=true )"), "ash");
}

/// Earlier versions silently ignored these parts of a constraint. They are now reported, but must not keep a node from
/// starting.
#[test]
fn unsupported_parts_of_a_constraint_are_reported() {
    for (text, expected) in [
        ("location l a 5: ash primitive c Dummy", "rest of the line"),
        ("location l a rule 5: #is_dc eq true", "`#is_dc`"),
        ("location l /(.)/ rule 5: defined has-%1", "submatches"),
        ("location l a rule 5: rack eq param{rack}", "own attributes"),
        ("location l a rule 5: rack roman:eq II", "type of comparison"),
        ("location l { a:Promoted b } 5: ash", "same, valid role"),
        ("order o Mandatory: a b symmetrical=flase", "expected true or false"),
        ("colocation c inf: a b influence=false", "`influence=false`"),
        ("tag s: a\ntag t: b\ncolocation c inf: s t", "two tags"),
        ("primitive r ocf:pacemaker:remote", "remote nodes"),
    ] {
        let diagnostics = read(&format!("{RESOURCE_DEFINITIONS}{text}\n")).1;
        let [only] = &diagnostics[..] else { panic!("{text}: {diagnostics:?}") };
        assert!(
            only.level != Level::Note && allows_start(only.code) && only.title.contains(expected),
            "{text}: {only:?}"
        );
    }
}

#[test]
fn a_constraint_through_the_middle_of_a_group_is_not_reported_as_a_cycle() {
    for (constraints, expected) in [
        ("order o Mandatory: a c\norder p Mandatory: c b", "orders put a resource between"),
        ("colocation o inf: c a\ncolocation p inf: b c", "colocations put a resource between"),
        ("order o Mandatory: b c\norder p Mandatory: c a", "orders wait for each other: p, o"),
        ("order o Mandatory: g c\norder p Mandatory: c b", "orders wait for each other"),
    ] {
        let diagnostics = read(&format!("{RESOURCE_DEFINITIONS}primitive c Dummy\ngroup g a b\n{constraints}\n")).1;
        assert!(matches!(&diagnostics[..], [only] if only.title.contains(expected)), "{constraints}: {diagnostics:?}");
    }
}
