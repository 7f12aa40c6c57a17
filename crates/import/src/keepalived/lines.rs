//! Merges the definitions of one group on all nodes into a haresources line, with its scripts and its ha.cf settings.

use super::checks::{Schedule, TrackedCheck};
use super::groups::VrrpGroup;
use super::programs::render_script;
use super::stand_in;
use crate::{ImportVerdict, OutputFile};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The start of a hook. It drops its arguments, because they name the group and a check could find them with `ps`.
const HOOK_PREAMBLE: &str = r#"[ $# = 0 ] || exec env HOOK_STATE="$3" HOOK_PRIORITY="$4" "$0"
state=$HOOK_STATE priority=$HOOK_PRIORITY
"#;

/// A group as one node's configuration defines it.
#[derive(Clone, Copy)]
pub(super) struct NodeGroup<'a> {
    pub(super) node: &'a str,
    pub(super) group: &'a VrrpGroup<'a>,
    /// The priority before weights. It is below that of `group` if the node has no file of its own.
    pub(super) priority: u8,
}

/// The generated scripts and the ha.cf settings that the translated haresources needs.
pub(super) struct GeneratedExtras<'a> {
    /// All nodes. Each of them runs every check, even for a group that it cannot own.
    nodes: &'a [&'a str],
    has_stand_in: bool,
    /// True if some node preempts, so that ha.cf has `auto_failback on`.
    pub(super) has_failback: bool,
    pub(super) scripts: Vec<OutputFile>,
    /// The comments for haresources that state what each script is.
    pub(super) legend: String,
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
            legend: String::new(),
            schedules: BTreeMap::new(),
        };
        if has_stand_in {
            extras.scripts.extend(stand_in::files());
            extras.schedules.insert(stand_in::CHECK.to_owned(), Schedule::IMMEDIATE);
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
        tokens.extend(self.has_stand_in.then(|| stand_in::CHECK.to_owned()));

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
        // A script that keepalived has disabled adds no positive weight, so it must count as failed.
        let body = |node: &str| match by_node.get(node) {
            Some(check) if check.weight > 0 => format!("skip_status=1\n{}\n", check.shell_line),
            Some(check) => format!("{}\n", check.shell_line),
            None => "exit 0\n".to_owned(),
        };
        let bodies: Vec<(&str, String)> = self.nodes.iter().map(|node| (*node, body(node))).collect();
        let preamble = self.stand_in_line("echo 'keepalived.service is stopped' >&2 && exit 1");
        // The comment keeps groups with different schedules from sharing a script, for which ha.cf has only one.
        let preamble = format!(
            "# Imported with: {}\n{preamble}",
            first.schedule.ha_cf_lines("").split_whitespace().collect::<Vec<_>>().join(" ")
        );
        self.add_script("check", &format!("the check {}", first.name), &preamble, &bodies)
    }

    fn hook_token(&mut self, members: &[NodeGroup<'_>]) -> Option<String> {
        members.iter().find(|member| !member.group.notify_scripts.is_empty())?;
        // keepalived ignores the exit status of a notify script, whereas Hearth would repeat a failed call.
        let body = |node: &str| {
            let scripts =
                members.iter().filter(|member| member.node == node).flat_map(|member| &member.group.notify_scripts);
            scripts.flat_map(|script| [script.shell_line.as_str(), "\n"]).chain(["exit 0\n"]).collect::<String>()
        };
        let bodies: Vec<(&str, String)> = self.nodes.iter().map(|node| (*node, body(node))).collect();
        let preamble = HOOK_PREAMBLE.to_owned() + &self.stand_in_line("[ \"$state\" = FAULT ] && state=STOP");
        let subject = format!("the notify scripts of {}", members[0].group.statement.token(1));
        Some(format!("notify::{}", self.add_script("notify", &subject, &preamble, &bodies)))
    }

    /// Returns shell lines that run `command` if there is a stand-in and it is stopped.
    fn stand_in_line(&self, command: &str) -> String {
        let line = || format!("{}is_stand_in_stopped && {command}\n", stand_in::IS_STOPPED_FUNCTION);
        self.has_stand_in.then(line).unwrap_or_default()
    }

    /// Adds a script unless the same one exists, and returns its path. The name is only a number, because a check such
    /// as `pgrep nginx` would find a script that is named after its service.
    fn add_script(&mut self, kind: &str, subject: &str, preamble: &str, bodies: &[(&str, String)]) -> String {
        let text = render_script(&format!("Runs {subject}, imported from keepalived.conf."), preamble, bodies);
        if let Some(script) = self.scripts.iter().find(|script| script.text == text) {
            return format!("/etc/ha.d/{}", script.name);
        }

        let prefix = format!("keepalived/{kind}-");
        let name =
            format!("{prefix}{}", self.scripts.iter().filter(|script| script.name.starts_with(&prefix)).count() + 1);
        let _ = writeln!(self.legend, "# {name} runs {}.", hearth_display::sanitize(subject));
        self.scripts.push(OutputFile::new(&name, text, 0o700));
        format!("/etc/ha.d/{name}")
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
