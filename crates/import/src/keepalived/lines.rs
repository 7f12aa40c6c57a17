//! Merges the definitions of one group on all nodes into a haresources line, with its scripts and its ha.cf settings.

use super::groups::VrrpGroup;
use super::scripts::{TrackedCheck, render_script, safe_file_name};
use super::weights::WeightComparison;
use crate::{ImportVerdict, OutputFile};
use std::collections::BTreeMap;

/// The directory of the generated scripts, below /etc/ha.d.
const SCRIPT_DIR: &str = "keepalived";

/// A group as one node's configuration defines it.
#[derive(Clone, Copy)]
pub(super) struct NodeGroup<'a> {
    pub(super) node: &'a str,
    pub(super) group: &'a VrrpGroup<'a>,
    /// True if the node has no file of its own, so that its priority is unknown.
    pub(super) is_assumed: bool,
}

/// The generated scripts and the ha.cf settings that the translated haresources needs.
#[derive(Default)]
pub(super) struct GeneratedExtras {
    pub(super) scripts: Vec<OutputFile>,
    /// The settings of each check, by its name in haresources.
    pub(super) settings: BTreeMap<String, Vec<String>>,
}

impl GeneratedExtras {
    /// Adds a script, and returns its path. If a different script already has that name, a number is appended.
    fn add_script(&mut self, name: &str, text: String) -> String {
        let candidates = (1..).map(|number| {
            if number == 1 { format!("{SCRIPT_DIR}/{name}") } else { format!("{SCRIPT_DIR}/{name}-{number}") }
        });
        let mut free =
            candidates.filter(|name| self.scripts.iter().all(|script| script.name != *name || script.text == text));
        let name = free.next().unwrap_or_default();
        if self.scripts.iter().all(|script| script.name != name) {
            self.scripts.push(OutputFile::new(&name, text, 0o700));
        }
        format!("/etc/ha.d/{name}")
    }
}

/// Returns true if keepalived moves the group back to its highest-priority node when that node returns. `members` must
/// be sorted by descending priority.
pub(super) fn fails_back(members: &[NodeGroup<'_>]) -> bool {
    let is_lower = |second: &NodeGroup<'_>| second.is_assumed || second.group.priority < members[0].group.priority;
    members[0].group.preempts && members.get(1).is_some_and(is_lower)
}

/// Returns the haresources tokens for the checks and the notify hook of a group.
pub(super) fn check_and_hook_tokens(members: &[NodeGroup<'_>], extras: &mut GeneratedExtras) -> Vec<String> {
    let mut tracks: Vec<&TrackedCheck<'_>> = Vec::new();
    for track in members.iter().flat_map(|member| &member.group.tracked_checks) {
        match tracks.iter().find(|existing| existing.name == track.name) {
            None => tracks.push(track),
            Some(existing) if (existing.weight, &existing.settings) != (track.weight, &track.settings) => {
                track.statement.add_finding(
                    ImportVerdict::Changed("checks"),
                    format!("its weight and times are taken from {}", members[0].node),
                );
            }
            Some(_) => {}
        }
    }

    let ineffective = ineffective_checks(members, &tracks);
    let mut tokens = Vec::new();
    for track in tracks.into_iter().filter(|track| !ineffective.contains(&track.name)) {
        let per_node: Vec<Option<&TrackedCheck<'_>>> = members
            .iter()
            .map(|member| member.group.tracked_checks.iter().find(|other| other.name == track.name))
            .collect();
        let is_same_everywhere =
            per_node.iter().all(|other| other.is_some_and(|other| other.builtin_check == track.builtin_check));
        let native = track.builtin_check.clone().filter(|_| is_same_everywhere);
        let check = native.unwrap_or_else(|| {
            let body =
                |track: &Option<&TrackedCheck<'_>>| format!("{}\n", track.map_or("true", |track| &track.shell_line));
            let bodies: Vec<(&str, String)> =
                members.iter().map(|member| member.node).zip(per_node.iter().map(body)).collect();
            extras.add_script(
                &safe_file_name(&track.name),
                render_script(&format!("The check {} of keepalived.conf.", track.name), &bodies),
            )
        });

        let token = format!("{}::{check}", if track.weight == 0 { "needs" } else { "prefers" });
        if *extras.settings.entry(token.clone()).or_insert_with(|| track.settings.clone()) != track.settings {
            track.statement.add_finding(
                ImportVerdict::Changed("checks"),
                "it is the same check as an earlier one, whose times are used",
            );
        }
        if !tokens.contains(&token) {
            tokens.push(token);
        }
    }

    if members.iter().any(|member| !member.group.notify_script.is_empty()) {
        let body = |member: &NodeGroup<'_>| format!("status=0\n{}exit $status\n", member.group.notify_script);
        let bodies: Vec<(&str, String)> = members.iter().map(|member| (member.node, body(member))).collect();
        let name = members[0].group.statement.token(1);
        let text =
            render_script(&format!("The notify scripts of {name} in keepalived.conf. $3 is the new state."), &bodies);
        tokens.push(format!("notify::{}", extras.add_script(&format!("notify-{}", safe_file_name(name)), text)));
    }
    tokens
}

/// Returns the names of the weighted checks that never make keepalived move the group, and reports them.
fn ineffective_checks(members: &[NodeGroup<'_>], tracks: &[&TrackedCheck<'_>]) -> Vec<String> {
    let weighted: Vec<&TrackedCheck<'_>> = tracks.iter().copied().filter(|track| track.weight != 0).collect();
    let ([first, second, ..], false) = (members, weighted.is_empty()) else { return Vec::new() };

    let report_omitted = |track: &&TrackedCheck<'_>, reason: &str| {
        let text = format!(
            "{reason}, so keepalived does not move the group when it fails, and it is left out. To use it, add needs::"
        );
        let same_tracks =
            members.iter().flat_map(|member| &member.group.tracked_checks).filter(|other| other.name == track.name);
        same_tracks.for_each(|other| other.statement.add_finding(ImportVerdict::Changed("checks"), &text));
        track.name.clone()
    };

    if !second.group.preempts {
        return weighted
            .iter()
            .map(|track| report_omitted(track, "it has a weight, and the instance has nopreempt"))
            .collect();
    }

    if first.is_assumed || second.is_assumed {
        let text = "its weight is assumed to exceed the difference of the priorities";
        weighted.iter().for_each(|track| track.statement.add_finding(ImportVerdict::Changed("checks"), text));
        return Vec::new();
    }

    let weights: Vec<i32> = weighted.iter().map(|track| track.weight.clamp(-253, 253)).collect();
    let weights =
        WeightComparison { priorities: [first, second].map(|member| member.group.priority.into()), weights: &weights };
    if let Some((failing, choice)) = weights.find_disagreement() {
        let describe_failures = |(mask, member): (usize, &NodeGroup<'_>)| {
            let names = weighted.iter().enumerate().filter(|(index, _)| *index < 64 && mask >> index & 1 == 1);
            let names: Vec<&str> = names.map(|(_, track)| track.name.as_str()).collect();
            (!names.is_empty()).then(|| format!("{} on {}", names.join(" and "), member.node))
        };
        let failures: Vec<String> = failing.into_iter().zip([first, second]).filter_map(describe_failures).collect();

        let [keepalived_choice, hearth_choice] = [choice, 1 - choice].map(|index| members[index].node);
        let text = format!(
            "Hearth counts checks instead of adding weights: if {} fail, it chooses {hearth_choice}, and keepalived {keepalived_choice}",
            failures.join(", and ")
        );
        first.group.statement.add_finding(ImportVerdict::Changed("checks"), text);
    }

    let weak = weighted.iter().filter(|track| !weights.causes_failover(track.weight.clamp(-253, 253)));
    weak.map(|track| report_omitted(track, "its weight does not exceed the difference of the priorities")).collect()
}
