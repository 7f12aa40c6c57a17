//! Compares the nodes that Hearth's planner chooses with the nodes on which the old manager is running the groups.

use super::system;
use crate::migrate::protocol::{NodeObservation, OldManager};
use hearth_config::Config;
use hearth_model::graph::NodeCheck;
use hearth_types::{GroupSpec, NodeName, ResourceSpec};

/// The state of the running cluster.
#[derive(Debug, Default)]
struct ObservedCluster {
    /// The node of each group, in the order of the configuration.
    owners: Vec<Option<NodeName>>,
    /// The node, name and value of each node attribute. A check that passes needs none.
    attributes: Vec<(NodeName, String, String)>,
}

/// Returns a sentence for each group that the planner would not leave as it is.
pub(super) fn find_differences(
    config: &Config,
    from: OldManager,
    nodes: &[NodeObservation],
) -> anyhow::Result<Vec<String>> {
    let observed = if from == OldManager::Pacemaker {
        // Releases before 2.0.3 have only the second option.
        let query = |option| system::run_program(&["crm_mon", "--one-shot", option]);
        observe_pacemaker(config, &query("--output-as=xml").or_else(|_| query("--as-xml"))?)
    } else {
        observe_keepalived(config, nodes)
    };
    compare_with_planner(config, &observed)
}

fn observe_keepalived(config: &Config, nodes: &[NodeObservation]) -> ObservedCluster {
    let owner = |group: &GroupSpec| {
        let address = group.resources.iter().find_map(ResourceSpec::address)?;
        nodes.iter().find(|node| node.addresses.contains(&address.ip)).map(|node| NodeName::new(&node.name))
    };

    // No node is marked as ready for a delayed failback, because keepalived may still be in its `preempt_delay`.
    let mut attributes = Vec::new();
    for node in nodes {
        attributes.extend(node.failed_checks.iter().map(|(check, reason)| {
            (NodeName::new(&node.name), check.clone(), NodeCheck::attribute_value(Err(reason)))
        }));
    }
    ObservedCluster { owners: config.resources.groups.iter().map(owner).collect(), attributes }
}

/// Reads the running instances and the node attributes from the XML output of `crm_mon`.
fn observe_pacemaker(config: &Config, xml: &str) -> ObservedCluster {
    let mut attributes = Vec::new();
    // Each entry is a primitive, whether this is its promoted role, and its node.
    let mut instances: Vec<(&str, bool, NodeName)> = Vec::new();
    let (mut resource, mut node) = (None, NodeName::new(""));
    for tag in xml.split('<') {
        let value = |name: &str| tag.split(&format!(" {name}=\"")).nth(1).and_then(|rest| rest.split('"').next());
        match tag.split([' ', '>']).next() {
            Some("resource") => resource = value("id").and_then(|id| id.split(':').next()).zip(value("role")),
            Some("/resource" | "/resources") => resource = None,
            Some("node") => {
                node = NodeName::new(value("name").unwrap_or_default());
                let Some((primitive, role)) = resource else { continue };
                instances.push((primitive, false, node.clone()));
                instances.extend(["Promoted", "Master"].contains(&role).then(|| (primitive, true, node.clone())));
            }
            Some("attribute") => attributes.extend(
                value("name")
                    .zip(value("value"))
                    .map(|(name, value)| (node.clone(), name.to_owned(), value.to_owned())),
            ),
            _ => {}
        }
    }

    let owner = |group: &GroupSpec| {
        let spec = group.resources.first()?;
        let index = instances.iter().position(|(primitive, is_promoted, node)| {
            (*primitive, *is_promoted) == (spec.primitive(), spec.is_promoted_role())
                && !spec.belongs_to_other_node(node.as_str())
        })?;
        Some(instances.remove(index).2)
    };
    ObservedCluster { owners: config.resources.groups.iter().map(owner).collect(), attributes }
}

fn compare_with_planner(config: &Config, observed: &ObservedCluster) -> anyhow::Result<Vec<String>> {
    let predicted = hearth_forecast::dry_run::predict_owners(config, &observed.owners, &observed.attributes)
        .map_err(|rejection| anyhow::anyhow!("the planner refuses the configuration: {rejection}"))?;

    let describe = |(group, (real, chosen)): (&GroupSpec, (&Option<NodeName>, Option<NodeName>))| {
        let name = config.names.get(&group.id).cloned().unwrap_or_else(|| group.id.to_string());
        // keepalived does not show which node has a group without an address.
        let is_known = !config.model.rules.is_empty() || group.resources.iter().any(|spec| spec.address().is_some());
        match (real.as_ref(), chosen.as_ref()) {
            (Some(real), Some(chosen)) if real != chosen => {
                Some(format!("{name} is running on {real}, but Hearth would choose {chosen}"))
            }
            (Some(real), None) => Some(format!("{name} is running on {real}, but Hearth would stop it")),
            (None, Some(chosen)) if is_known => {
                Some(format!("{name} is stopped, but Hearth would start it on {chosen}"))
            }
            _ => None,
        }
    };
    Ok(config.resources.groups.iter().zip(observed.owners.iter().zip(predicted)).filter_map(describe).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_config::FileKind;
    use std::collections::BTreeMap;

    fn parse(ha_cf: &str, haresources: &str, crm: Option<&str>) -> Config {
        let file = |kind| match kind {
            FileKind::HaCf => Some(format!("node a b\nbcast eth0\n{ha_cf}\n")),
            FileKind::Haresources => Some(haresources.to_owned()),
            _ => crm.map(str::to_owned),
        };
        crate::hearthd_check::parse_config(file).unwrap()
    }

    /// Harm: a check that fails only after its translation moves the address soon after the switch.
    #[test]
    fn a_translated_check_that_would_move_the_address_is_found() {
        let differences = |failback: &str, owner: &str, failing: &str| {
            let config = parse(failback, "a,b name::web 192.0.2.50 prefers::process:nginx\n", None);
            let observe = |name: &str| NodeObservation {
                name: name.to_owned(),
                addresses: Vec::from_iter((name == owner).then_some([192, 0, 2, 50].into())),
                failed_checks: BTreeMap::from_iter(
                    (name == failing).then(|| ("prefers::process:nginx".to_owned(), "not running".to_owned())),
                ),
            };
            compare_with_planner(&config, &observe_keepalived(&config, &["a", "b"].map(observe))).unwrap().join("; ")
        };

        assert_eq!(differences("auto_failback on", "a", "a"), "web is running on a, but Hearth would choose b");
        assert_eq!(differences("auto_failback on", "b", ""), "web is running on b, but Hearth would choose a");
        assert_eq!(differences("auto_failback on", "b", "a"), "");
        assert_eq!(differences("auto_failback on 30", "b", ""), "");
        assert_eq!(differences("auto_failback off", "b", ""), "");
    }

    #[test]
    fn pacemaker_is_compared_with_its_real_roles_and_scores() {
        let config = parse("", "", Some("primitive db pgsqlms\nms dbs db\nprimitive job Dummy\n"));
        let differences = |job: &str, score_of_a: u32| {
            let xml = format!(
                r#"<nodes><node name="a"/><node name="b"/></nodes><resources><clone id="dbs">
                <resource id="db" role="Unpromoted"><node name="a" id="1"/></resource>
                <resource id="db" role="Promoted"><node name="b" id="2"/></resource></clone>{job}</resources>
                <node_attributes><node name="a"><attribute name="master-db" value="{score_of_a}"/></node>
                <node name="b"><attribute name="master-db" value="1001"/></node></node_attributes>"#
            );
            compare_with_planner(&config, &observe_pacemaker(&config, &xml)).unwrap().join("; ")
        };

        let running = r#"<resource id="job" role="Started"><node name="a"/></resource>"#;
        assert_eq!(differences(running, 1000), "");
        assert_eq!(differences(running, 5000), "dbs:promoted is running on b, but Hearth would choose a");
        let stopped = differences(r#"<resource id="job" role="Stopped"/>"#, 1000);
        assert!(stopped.starts_with("job is stopped, but Hearth would start it"), "{stopped}");
    }
}
