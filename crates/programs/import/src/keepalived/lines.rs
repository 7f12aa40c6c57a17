//! Merges the definitions of one group on all nodes into a haresources line, with its scripts and its ha.cf settings.

use super::checks::{Schedule, TrackedCheck};
use super::groups::VrrpGroup;
use super::programs::render_script;
use crate::ImportVerdict;
use hearth_types::named_script::{SCRIPT_PREFIX, STAND_IN_CHECK, is_script_name};
use std::collections::BTreeMap;

/// A group as one node's configuration defines it.
#[derive(Clone, Copy)]
pub(super) struct NodeGroup<'a> {
    pub(super) node: &'a str,
    pub(super) group: &'a VrrpGroup<'a>,
    /// The priority before weights. It is below that of `group` if the node has no file of its own.
    pub(super) priority: u8,
}

/// Everything that Hearth knows about a named script. Two checks or hooks share a name only if all of it is equal.
#[derive(PartialEq)]
struct ScriptKey<'a> {
    /// The definitions on each node of the cluster.
    definitions: Vec<(&'a str, Vec<String>)>,
    /// The schedule of a check, and whether its weight is positive on each node that has it. `None` for a hook.
    check: Option<(Schedule, Vec<bool>)>,
}

/// The named scripts and the other ha.cf settings that the translated haresources needs.
pub(super) struct GeneratedExtras<'a> {
    /// All nodes. Each of them runs every check, even for a group that it cannot own.
    nodes: &'a [&'a str],
    pub(super) has_stand_in: bool,
    /// True if some node preempts, so that ha.cf has `auto_failback on`.
    pub(super) has_failback: bool,
    /// The named scripts, each with the properties that its users must share.
    scripts: Vec<(String, ScriptKey<'a>)>,
    /// The schedule of each check, by its name in haresources.
    pub(super) schedules: BTreeMap<String, Schedule>,
}

impl<'a> GeneratedExtras<'a> {
    pub(super) fn new(nodes: &'a [&'a str], merged_groups: &[Vec<NodeGroup<'_>>]) -> GeneratedExtras<'a> {
        let has_stand_in = merged_groups.iter().flatten().any(|member| member.group.needs_stand_in());
        let mut extras = GeneratedExtras {
            nodes,
            has_stand_in,
            has_failback: merged_groups.iter().any(|members| preempting_members(members).next().is_some()),
            scripts: Vec::new(),
            schedules: BTreeMap::new(),
        };
        if has_stand_in {
            extras.schedules.insert(STAND_IN_CHECK.to_owned(), Schedule::IMMEDIATE);
        }
        extras
    }

    /// Returns the haresources tokens for the priorities, the checks and the notify hook of a group.
    pub(super) fn tokens(&mut self, members: &[NodeGroup<'_>]) -> Vec<String> {
        let priorities = members.iter().map(|member| format!("{}={}", member.node, member.priority));
        let mut tokens = vec![format!("priority::{}", priorities.collect::<Vec<_>>().join("::"))];
        let passive: Vec<&str> =
            members.iter().filter(|member| !member.group.preempts).map(|member| member.node).collect();
        tokens.extend((self.has_failback && !passive.is_empty()).then(|| format!("nopreempt::{}", passive.join("::"))));
        tokens.extend(self.has_stand_in.then(|| STAND_IN_CHECK.to_owned()));

        // A check is shared by the nodes that give it the same role and schedule.
        let mut checks: Vec<BTreeMap<&str, &TrackedCheck<'_>>> = Vec::new();
        for (node, check) in
            members.iter().flat_map(|member| member.group.tracked_checks.iter().map(|check| (member.node, check)))
        {
            let is_same = |other: &&TrackedCheck<'_>| {
                (other.kind, &other.name, other.weight == 0, other.schedule)
                    == (check.kind, &check.name, check.weight == 0, check.schedule)
            };
            match checks.iter_mut().find(|by_node| by_node.values().all(is_same)) {
                Some(by_node) => _ = by_node.entry(node).or_insert(check),
                None => checks.push([(node, check)].into()),
            }
        }
        for by_node in &checks {
            let token = self.check_token(by_node, members.len(), &tokens);
            tokens.extend(token);
        }

        tokens.extend(self.hook_token(members));
        tokens
    }

    /// Returns the token of a check, with its weight. `earlier` holds the tokens that the line already has.
    fn check_token(
        &mut self,
        by_node: &BTreeMap<&str, &TrackedCheck<'_>>,
        member_count: usize,
        earlier: &[String],
    ) -> Option<String> {
        let first = by_node.values().next()?;
        let (is_everywhere, is_required) = (by_node.len() == member_count, first.weight == 0);
        let kind = if is_required { "needs" } else { "prefers" };
        let is_free = |token: &String| {
            self.schedules.get(token).is_none_or(|schedule| *schedule == first.schedule)
                && !earlier.iter().any(|other| other.split(' ').next() == Some(token))
        };
        let builtin = (first.builtin_check.as_ref())
            .filter(|_| is_everywhere && by_node.values().all(|check| check.builtin_check == first.builtin_check))
            .map(|check| format!("{kind}::{check}"))
            .filter(is_free);
        let token = builtin.unwrap_or_else(|| format!("{kind}::{}", self.add_check_script(first, by_node)));
        self.schedules.insert(token.clone(), first.schedule);

        Some(match is_everywhere && by_node.values().all(|check| check.weight == first.weight) {
            _ if is_required => token,
            true => format!("{token} weight::{}", first.weight),
            false => {
                let weights = by_node.iter().map(|(node, check)| format!("{node}={}", check.weight));
                format!("{token} weight::{}", weights.collect::<Vec<_>>().join("::"))
            }
        })
    }

    fn add_check_script(&mut self, first: &TrackedCheck<'_>, by_node: &BTreeMap<&str, &TrackedCheck<'_>>) -> String {
        let definitions =
            |node: &&'a str| (*node, Vec::from_iter(by_node.get(node).map(|check| check.definition.clone())));
        let check = Some((first.schedule, by_node.values().map(|check| check.weight > 0).collect()));
        self.add_script(&first.name, ScriptKey { definitions: self.nodes.iter().map(definitions).collect(), check })
    }

    fn hook_token(&mut self, members: &[NodeGroup<'_>]) -> Option<String> {
        members.iter().find(|member| !member.group.notify_scripts.is_empty())?;
        let definitions = |node: &&'a str| {
            let scripts =
                members.iter().filter(|member| member.node == *node).flat_map(|member| &member.group.notify_scripts);
            (*node, scripts.map(|script| script.definition.clone()).collect())
        };
        let key = ScriptKey { definitions: self.nodes.iter().map(definitions).collect(), check: None };
        Some(format!("notify::{}", self.add_script(members[0].group.statement.token(1), key)))
    }

    /// Adds a script under the name that it had, or a similar one if that is taken. Returns the reference for haresources.
    fn add_script(&mut self, original_name: &str, key: ScriptKey<'a>) -> String {
        let base = super::safe_file_name(original_name);
        let base = if is_script_name(&base) { base } else { format!("script-{base}") };
        let mut names = std::iter::once(base.clone()).chain((2..).map(|number: u32| format!("{base}-{number}")));
        let is_usable =
            |name: &String| self.scripts.iter().all(|(other, other_key)| other != name || *other_key == key);
        let name = names.find(is_usable).unwrap_or_default();
        if self.scripts.iter().all(|(other, _)| *other != name) {
            self.scripts.push((name.clone(), key));
        }
        format!("{SCRIPT_PREFIX}{name}")
    }

    /// Returns the paragraphs of ha.cf that define the scripts and set the schedules of the checks.
    pub(super) fn ha_cf_text(&self) -> String {
        let mut schedules = self.schedules.clone();
        let mut text = String::new();
        for (name, key) in &self.scripts {
            text += &format!("\n{}", render_script(name, &key.definitions));
            for token in ["needs", "prefers"].map(|kind| format!("{kind}::{SCRIPT_PREFIX}{name}")) {
                text.extend(schedules.remove(&token).map(|schedule| schedule.ha_cf_lines(&token)));
            }
        }
        text.extend(schedules.iter().map(|(token, schedule)| format!("\n{}", schedule.ha_cf_lines(token))));
        text
    }
}

fn has_weights(members: &[NodeGroup<'_>]) -> bool {
    members.iter().flat_map(|member| &member.group.tracked_checks).any(|check| check.weight != 0)
}

/// Returns the members that may take the group from a working owner. `members` must be sorted by descending priority.
pub(super) fn preempting_members<'a, 'b>(members: &'a [NodeGroup<'b>]) -> impl Iterator<Item = &'a NodeGroup<'b>> {
    let can_be_higher = |member: &NodeGroup<'_>| {
        members.len() > 1 && (has_weights(members) || members.iter().any(|other| other.priority < member.priority))
    };
    members.iter().filter(move |member| member.group.preempts && can_be_higher(member))
}

/// Reports the ways in which Hearth may elect another node than keepalived. `delay` is the cluster's failback delay.
pub(super) fn report_election_changes(members: &[NodeGroup<'_>], delay: f64) {
    for group in preempting_members(members).map(|member| member.group) {
        let text = if group.preempt_delay < delay {
            format!("all groups and nodes share the longest preempt_delay, {delay} s")
        } else if delay > 0.0 && has_weights(members) {
            "preempt_delay counts from a node's own recovery, so a failed check on the owner moves the group at once"
                .into()
        } else {
            continue;
        };
        group.statement.add_finding(ImportVerdict::Changed("preempt-delay"), text);
    }

    for pair in members.windows(2).filter(|pair| !std::ptr::eq(pair[0].group, pair[1].group)) {
        let [first, second] = [0, 1].map(|index| &pair[index].group.instances[0]);
        if first.source.is_some() && first.source == second.source && !first.peers.is_empty() {
            let text = format!(
                "{} has the same unicast_src_ip, so both nodes may be masters now. Hearth elects one",
                pair[0].node
            );
            second.statement.add_finding(ImportVerdict::Changed("duplicate-source"), text);
        }

        let instances = pair[0].group.instances.iter().zip(&pair[1].group.instances);
        let orders: Vec<_> = instances.map(|(first, second)| first.priority.cmp(&second.priority)).collect();
        if orders.iter().any(|order| *order != orders[0]) {
            let text = "the priorities of its instances favour different nodes; those of the lowest router id are used";
            pair[0].group.statement.add_finding(ImportVerdict::Changed("sync-group-priorities"), text);
        }
    }
}
