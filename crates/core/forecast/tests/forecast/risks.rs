//! The difference between a risk that the operator has chosen and one that a fault causes.

use crate::host;
use hearth_forecast::dry_run::InitialState;
use hearth_forecast::{HealthyPreview, Risk, groups_stranded_without, groups_without_other_node};

/// Returns the risk of a resource on node a, if an agent has set this attribute on node b.
fn risk_with(constraint: &str, (name, value): (&str, &str)) -> Option<Risk> {
    let config = host::parse_crm(&format!("primitive web ocf:site:web\n{constraint}\n")).config.unwrap();
    let [a, b] = &config.cluster.nodes[..] else { panic!("not a pair") };
    let preview = HealthyPreview::offline(&config).with_nodes([a]).settled();
    let forecast = preview.assuming([(name.into(), value.into())].into()).with_nodes([b]).forecast();
    forecast.groups[0][0].risk.clone()
}

#[test]
fn only_a_written_limit_counts_as_a_choice() {
    let (health, old_data) =
        ("property node-health-strategy=migrate-on-red", "location fresh web rule -inf: old-data eq yes");
    for (constraint, attribute, risk) in [
        (health, ("#health-disk", "green"), None),
        (health, ("#health-disk", "red"), Some(Risk::Constraints)),
        (old_data, ("old-data", "yes"), Some(Risk::Constraints)),
        ("location cli-ban-web-on-b web -inf: b", ("unused", "1"), Some(Risk::Constraints)),
        ("location never web -inf: b", ("unused", "1"), Some(Risk::Confined)),
        ("location only web rule -inf: #uname ne a", ("unused", "1"), Some(Risk::Confined)),
    ] {
        assert_eq!(risk_with(constraint, attribute), risk, "{constraint}");
    }
}

/// Harm: `hearth setup` and `hearth check` claim that a replicated database would not fail over.
#[test]
fn a_replicated_database_fails_over_without_a_fence() {
    let line = "a replicated::postgresql::/db 192.0.2.8/24/eth0";
    let config = host::parse_haresources("node a b\nwitness c", line).config.unwrap();
    let preview = HealthyPreview::offline(&config).with_nodes(&config.cluster.nodes).settled();
    assert_eq!(preview.node_of(&config.resources.groups[0].id), config.cluster.nodes.first());
    let forecast = preview.forecast();
    assert_eq!(Vec::from_iter(forecast.risks().map(|(.., risk)| risk)), Vec::<&Risk>::new());
}

/// Harm: hearthd dies at its first start, because a large configuration takes a while to reach the cluster state.
#[test]
fn a_node_that_the_cluster_state_lacks_strands_no_group() {
    let config = host::parse_crm("primitive web ocf:site:web\n").config.unwrap();
    let InitialState { cluster_state, view } = InitialState::empty(&[]);
    let node = &config.cluster.local;
    assert!(groups_without_other_node(&config.cluster, &cluster_state, &view, node).is_empty());
    assert!(groups_stranded_without(&cluster_state, &view, node).is_empty());
}
