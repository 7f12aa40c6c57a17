//! Finds the parts of a valid configuration that hearthd does not implement.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_model::{Model, OnFail, Operation, Role};

/// A configured behaviour that hearthd does not implement, with its position in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limitation {
    /// The byte range in the file.
    pub range: Range<usize>,
    /// A one-line description of the difference.
    pub title: String,
    /// The suggested remedy.
    pub help: &'static str,
    /// True if hearthd refuses the file because it cannot run it as intended. If false, hearthd runs the file with
    /// different behaviour.
    pub is_refused: bool,
}

/// Returns everything that hearthd would omit or do differently from the file, in file order.
pub fn find_limitations(model: &Model) -> Vec<Limitation> {
    let mut limitations = Vec::new();
    for unit in &model.units {
        let meta = unit.meta(&model.defaults);
        let Some(clone) = &unit.clone else { continue };
        if unit.has_numbered_instances(&model.defaults) && (meta.promotable == Some(true) || meta.notify == Some(true))
        {
            limitations.push(Limitation {
                range: clone.id.range.clone(),
                title: format!(
                    "`{}`: with promotable or notify, hearthd runs one instance on each node",
                    clone.id.text
                ),
                help: "remove clone-node-max, or define one clone for each further instance",
                is_refused: true,
            });
        }
    }

    for (unit, member) in model.primitives().filter(|(_, member)| member.agent.class != "stonith") {
        let is_promotable = unit.clone.is_some() && unit.meta(&model.defaults).promotable == Some(true);
        limitations.extend(member.operations.iter().filter_map(|operation| {
            Some(Limitation {
                help: explain_misplaced_on_fail(operation, is_promotable)?,
                range: member.id.range.clone(),
                title: format!("`{}`: the on-fail of its {} has no effect", member.id.text, operation.action),
                is_refused: false,
            })
        }));

        let has_mixed_on_fail = |promoted: bool| {
            let monitors = member.operations.iter().filter(|op| op.action == "monitor");
            let mut policies = monitors.filter(|op| (op.role == Some(Role::Promoted)) == promoted).map(|op| op.on_fail);
            let or_default = |policy: Option<OnFail>| policy.or(model.operations.on_fail).unwrap_or(OnFail::Restart);

            let first = or_default(policies.next().flatten());
            policies.any(|policy| or_default(policy) != first)
        };
        if has_mixed_on_fail(false) || has_mixed_on_fail(true) {
            limitations.push(Limitation {
                range: member.id.range.clone(),
                title: format!("`{}`: monitors of the same role cannot differ in on-fail", member.id.text),
                help: "the first on-fail that is written applies to all of them",
                is_refused: false,
            });
        }

        let is_standalone_ocf = unit.members.len() == 1 && unit.clone.is_none() && member.agent.class == "ocf";
        if !is_standalone_ocf && unit.meta_of(member, &model.defaults).migrates == Some(true) {
            limitations.push(Limitation {
                range: member.id.range.clone(),
                title: format!("`{}` will be moved by stop and start, not by live migration", member.id.text),
                help: "live migration works only for an OCF primitive that is not in a group or clone",
                is_refused: false,
            });
        }
    }

    limitations.extend(static_promotion_scores(model));
    limitations.sort_by_key(|limitation| limitation.range.start);
    limitations
}

/// Reports the nodes that have a `master-RESOURCE` attribute for a promotable clone. An agent cannot withdraw a score
/// that is written in the file, so obeying that score could promote an outdated instance.
fn static_promotion_scores(model: &Model) -> impl Iterator<Item = Limitation> {
    let promotable = model.units.iter().filter(|unit| unit.meta(&model.defaults).promotable == Some(true));
    let names: BTreeSet<&str> = promotable.flat_map(|unit| &unit.members).map(|member| &*member.id.text).collect();

    model.nodes.iter().filter_map(move |node| {
        let is_score = |name: &str| Some(names.contains(name.strip_prefix("master-")?.split(':').next()?));
        let (name, _) = node.attributes.iter().find(|(name, _)| is_score(name) == Some(true))?;
        Some(Limitation {
            range: node.name.range.clone(),
            title: format!("the promotion score `{name}` of `{}` is ignored", node.name.text),
            help: "only scores that the agent sets count; to prefer a node, write a location with role=Promoted",
            is_refused: false,
        })
    })
}

/// Returns an explanation if an operation's `on-fail` does not apply to its action, so that the default is used.
fn explain_misplaced_on_fail(operation: &Operation, is_promotable: bool) -> Option<&'static str> {
    match (operation.action.as_str(), operation.on_fail?) {
        ("stop", OnFail::Stop | OnFail::Standby | OnFail::Demote) => {
            Some("as in Pacemaker, a stop takes only fence, block, restart or ignore")
        }
        ("promote" | "monitor", OnFail::Demote) if is_promotable => None,
        (_, OnFail::Demote) => Some("on-fail=demote applies to the promote and monitor of a promotable clone"),
        ("start" | "stop" | "promote" | "demote" | "monitor", _) | (_, OnFail::Restart) => None,
        _ => Some("on-fail applies to start, stop, promote, demote and monitor"),
    }
}
