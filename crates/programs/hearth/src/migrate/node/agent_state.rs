//! Carries the attributes that agents have set from Pacemaker to Hearth, and back.
//!
//! Rules need transient attributes such as `pingd` from the first plan on, or the new manager would stop the service. After an undo,
//! the CIB still has the promotion scores and the name of the primary from the time of the migration. After a failover
//! under Hearth, they would make Pacemaker promote the former primary.

use super::{files, hearthd, system};
use hearth_api::{AttributeScope, AttributeView};
use std::path::{Path, PathBuf};

/// The file that keeps the attributes while no cluster manager is running, so that an interrupted undo finds them.
const SAVED_ATTRIBUTES: &str = "/run/hearth-migration-attributes.json";

/// The beginnings of the names of the transient attributes that only Pacemaker itself uses.
const INTERNAL_PREFIXES: [&str; 8] = [
    "#feature-set",
    "#node-unfenced",
    "#digests-",
    "fail-count-",
    "last-failure-",
    "probe_complete",
    "shutdown",
    "terminate",
];

fn inherited_attributes_path() -> PathBuf {
    hearthd::directories().run.join(hearth_runtime::INHERITED_ATTRIBUTES_FILE)
}

/// Leaves this node's transient attributes for hearthd. Pacemaker must be running.
pub(super) fn pass_to_hearth() -> anyhow::Result<()> {
    let cib = system::run_program(&["cibadmin", "--query", "--scope", "status"])?;
    let attributes = transient_attributes(&cib, files::read_local_config()?.cluster.local.as_str())?;
    files::write_file(&inherited_attributes_path(), &serde_json::to_string(&attributes)?, 0o600)
}

fn transient_attributes(cib: &str, node: &str) -> anyhow::Result<Vec<AttributeView>> {
    let document = roxmltree::Document::parse(cib)?;
    let is_local =
        |state: roxmltree::Node<'_, '_>| state.attribute("uname").is_some_and(|name| name.eq_ignore_ascii_case(node));
    let sets = document
        .descendants()
        .filter(|set| set.has_tag_name("transient_attributes") && set.parent().is_some_and(is_local));
    let pairs =
        sets.flat_map(|set| set.descendants()).filter_map(|pair| pair.attribute("name").zip(pair.attribute("value")));
    let view = |(name, value): (&str, &str)| AttributeView {
        of: AttributeScope::Run { node: node.to_owned() },
        name: name.to_owned(),
        value: value.to_owned(),
        is_pending: false,
    };
    Ok(pairs.filter(|(name, _)| !INTERNAL_PREFIXES.iter().any(|prefix| name.starts_with(prefix))).map(view).collect())
}

/// Saves the attributes, if hearthd is running and has a cluster state.
pub(super) fn save(socket: &Path) -> anyhow::Result<()> {
    match hearthd::daemon_status(socket) {
        Ok(status) if status.epoch.is_some() => {
            files::write_file(Path::new(SAVED_ATTRIBUTES), &serde_json::to_string(&status.attributes)?, 0o600)
        }
        _ => Ok(()),
    }
}

/// Writes the saved attributes into the CIB. Pacemaker must be running, in maintenance mode.
pub(super) fn restore() -> anyhow::Result<()> {
    let Some(text) = hearth_runtime::files::read_text(Path::new(SAVED_ATTRIBUTES))? else { return Ok(()) };
    let rules = system::run_program(&["cibadmin", "--query", "--scope", "configuration"])?;
    // Hearth publishes its own findings as transient attributes too.
    let is_used = |name: &str| {
        name.starts_with("master-") || name.starts_with("#health") || rules.contains(&format!("attribute=\"{name}\""))
    };
    for attribute in serde_json::from_str::<Vec<AttributeView>>(&text)? {
        let place = match &attribute.of {
            // An operator's changes are not carried over.
            AttributeScope::Node { .. } if ["standby", "maintenance"].contains(&attribute.name.as_str()) => continue,
            AttributeScope::Node { node } => ["--type", "nodes", "--node", node],
            AttributeScope::Run { node } if is_used(&attribute.name) => ["--type", "status", "--node", node],
            // Hearth stores its statistics and the utilization of resources in sets of its own.
            AttributeScope::Set { set } if set.starts_with("hearth") || set.ends_with("-utilization") => continue,
            AttributeScope::Set { set } => ["--type", "crm_config", "--set-name", set],
            _ => continue,
        };
        let change: &[&str] = if attribute.value.is_empty() { &["--delete"] } else { &["--update", &attribute.value] };
        system::run_program(&[&["crm_attribute", "--name", &attribute.name], &place[..], change].concat())?;
    }
    // This ends the dampening of the values, which would outlast the maintenance mode.
    system::run_program(&["attrd_updater", "--refresh"]).map(drop)
}

pub(super) fn discard() -> anyhow::Result<()> {
    files::remove_if_exists(&inherited_attributes_path())?;
    files::remove_if_exists(Path::new(SAVED_ATTRIBUTES))
}

#[cfg(test)]
mod tests {
    /// Harm: the service stops during a migration, or a node inherits the connectivity of its peer.
    #[test]
    fn a_node_passes_on_its_own_attributes_but_not_those_of_pacemaker_itself() {
        let node = |name: &str, pairs: &[(&str, &str)]| {
            let pairs = pairs.iter().map(|(name, value)| format!(r#"<nvpair name="{name}" value="{value}"/>"#));
            let set = format!("<instance_attributes>{}</instance_attributes>", pairs.collect::<String>());
            format!(r#"<node_state uname="{name}"><transient_attributes>{set}</transient_attributes></node_state>"#)
        };
        let own = [("pingd", "1"), ("#feature-set", "3"), ("#health-disk", "a&amp;b"), ("fail-count-db#start_0", "2")];
        let cib = format!("<status>{}{}</status>", node("a", &[("pingd", "0")]), node("B", &own));

        let found = super::transient_attributes(&cib, "b").unwrap();
        let found: Vec<_> = found.iter().map(|attribute| (&*attribute.name, &*attribute.value)).collect();
        assert_eq!(found, [("pingd", "1"), ("#health-disk", "a&b")]);
    }
}
