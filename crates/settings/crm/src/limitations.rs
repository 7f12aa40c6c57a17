//! Finds the parts of a valid configuration that hearthd does not implement.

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
    /// The stable name of the difference from Pacemaker, or `None` if Pacemaker ignores the setting too.
    pub change: Option<&'static str>,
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
                change: Some("clone-node-max"),
            });
        }
    }

    for (unit, member) in model.primitives().filter(|(_, member)| member.agent.class != "stonith") {
        let is_promotable = unit.clone.is_some() && unit.meta(&model.defaults).promotable == Some(true);
        limitations.extend(member.operations.iter().filter_map(|operation| {
            let (help, change) = explain_misplaced_on_fail(operation, is_promotable)?;
            Some(Limitation {
                help,
                change,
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
                change: Some("on-fail"),
                is_refused: false,
            });
        }

        let is_standalone_ocf = unit.members.len() == 1 && unit.clone.is_none() && member.agent.class == "ocf";
        if !is_standalone_ocf && unit.meta_of(member, &model.defaults).migrates == Some(true) {
            limitations.push(Limitation {
                range: member.id.range.clone(),
                title: format!("`{}` will be moved by stop and start, not by live migration", member.id.text),
                help: "live migration works only for an OCF primitive that is not in a group or clone",
                change: Some("allow-migrate"),
                is_refused: false,
            });
        }
    }

    limitations.sort_by_key(|limitation| limitation.range.start);
    limitations
}

/// Returns an explanation if an operation's `on-fail` does not apply to its action, so that the default is used.
/// The second value is [`Limitation::change`].
fn explain_misplaced_on_fail(
    operation: &Operation,
    is_promotable: bool,
) -> Option<(&'static str, Option<&'static str>)> {
    match (operation.action.as_str(), operation.on_fail?) {
        ("stop", OnFail::Stop | OnFail::Standby | OnFail::Demote) => {
            Some(("as in Pacemaker, a stop takes only fence, block, restart or ignore", None))
        }
        ("promote" | "monitor", OnFail::Demote) if is_promotable => None,
        (_, OnFail::Demote) => Some(("on-fail=demote applies to the promote and monitor of a promotable clone", None)),
        ("start" | "stop" | "promote" | "demote" | "monitor", _) | (_, OnFail::Restart) => None,
        _ => Some(("on-fail applies to start, stop, promote, demote and monitor", Some("on-fail"))),
    }
}
