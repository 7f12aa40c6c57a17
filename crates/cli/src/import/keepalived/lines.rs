//! Merges one group of all nodes into a line of haresources, with its scripts and its lines of ha.cf.

use super::groups::Group;
use super::scripts::{Track, file_name, script};
use super::weights::Weights;
use crate::import::{OutputFile, Verdict};
use std::collections::BTreeMap;

/// The directory of the generated scripts, below /etc/ha.d.
const SCRIPTS: &str = "keepalived";

/// One group on one node.
#[derive(Clone, Copy)]
pub(super) struct Member<'a> {
    pub(super) node: &'a str,
    pub(super) group: &'a Group<'a>,
    /// The node has no file of its own, so its priority is unknown.
    pub(super) is_assumed: bool,
}

/// The files and settings that accompany haresources.
#[derive(Default)]
pub(super) struct Extras {
    pub(super) scripts: Vec<OutputFile>,
    /// The settings of each check, by its name in haresources.
    pub(super) settings: BTreeMap<String, Vec<String>>,
}

impl Extras {
    /// Adds a script, and returns its path. Another script of the same name gets a number.
    fn add_script(&mut self, name: &str, text: String) -> String {
        let candidates = (1..)
            .map(|number| if number == 1 { format!("{SCRIPTS}/{name}") } else { format!("{SCRIPTS}/{name}-{number}") });
        let mut free = candidates.filter(|name| self.scripts.iter().all(|it| it.name != *name || it.text == text));
        let name = free.next().unwrap_or_default();
        if self.scripts.iter().all(|it| it.name != name) {
            self.scripts.push(OutputFile::new(&name, text, 0o700));
        }
        format!("/etc/ha.d/{name}")
    }
}

/// Returns true if keepalived returns the group to its first node. `members` are sorted by priority.
pub(super) fn fails_back(members: &[Member<'_>]) -> bool {
    let is_lower = |second: &Member<'_>| second.is_assumed || second.group.priority < members[0].group.priority;
    members[0].group.preempts && members.get(1).is_some_and(is_lower)
}

/// Returns the words for the checks and the hook of a group.
pub(super) fn observers(members: &[Member<'_>], extras: &mut Extras) -> Vec<String> {
    let mut tracks: Vec<&Track<'_>> = Vec::new();
    for track in members.iter().flat_map(|member| &member.group.tracks) {
        match tracks.iter().find(|known| known.name == track.name) {
            None => tracks.push(track),
            Some(known) if (known.weight, &known.settings) != (track.weight, &track.settings) => {
                track.item.mark(Verdict::Warning, format!("its weight and times are taken from {}", members[0].node));
            }
            Some(_) => {}
        }
    }
    let ineffective = ineffective(members, &tracks);
    let mut words = Vec::new();
    for track in tracks.into_iter().filter(|track| !ineffective.contains(&track.name)) {
        let on_each: Vec<Option<&Track<'_>>> =
            members.iter().map(|member| member.group.tracks.iter().find(|it| it.name == track.name)).collect();
        let native =
            track.native.clone().filter(|_| on_each.iter().all(|it| it.is_some_and(|it| it.native == track.native)));
        let check = native.unwrap_or_else(|| {
            let body = |track: &Option<&Track<'_>>| format!("{}\n", track.map_or("true", |it| &it.shell));
            let bodies: Vec<(&str, String)> = members.iter().map(|it| it.node).zip(on_each.iter().map(body)).collect();
            extras.add_script(
                &file_name(&track.name),
                script(&format!("The check {} of keepalived.conf.", track.name), &bodies),
            )
        });
        let word = format!("{}::{check}", if track.weight == 0 { "needs" } else { "prefers" });
        if *extras.settings.entry(word.clone()).or_insert_with(|| track.settings.clone()) != track.settings {
            track.item.mark(Verdict::Warning, "it is the same check as an earlier one, whose times are used");
        }
        if !words.contains(&word) {
            words.push(word);
        }
    }
    if members.iter().any(|member| !member.group.notifications.is_empty()) {
        let body = |member: &Member<'_>| format!("status=0\n{}exit $status\n", member.group.notifications);
        let bodies: Vec<(&str, String)> = members.iter().map(|member| (member.node, body(member))).collect();
        let name = members[0].group.item.word(1);
        let text = script(&format!("The notify scripts of {name} in keepalived.conf. $3 is the new state."), &bodies);
        words.push(format!("notify::{}", extras.add_script(&format!("notify-{}", file_name(name)), text)));
    }
    words
}

/// Returns the names of the weighted checks that never make keepalived move the group, and reports them.
fn ineffective(members: &[Member<'_>], tracks: &[&Track<'_>]) -> Vec<String> {
    let weighted: Vec<&Track<'_>> = tracks.iter().copied().filter(|track| track.weight != 0).collect();
    let ([first, second, ..], false) = (members, weighted.is_empty()) else { return Vec::new() };
    let leave_out = |track: &&Track<'_>, why: &str| {
        let text = format!(
            "{why}, so keepalived does not move the group when it fails, and it is left out. To use it, add needs::"
        );
        let same = members.iter().flat_map(|member| &member.group.tracks).filter(|it| it.name == track.name);
        same.for_each(|it| it.item.mark(Verdict::Warning, &text));
        track.name.clone()
    };
    if !second.group.preempts {
        return weighted
            .iter()
            .map(|track| leave_out(track, "it has a weight, and the instance has nopreempt"))
            .collect();
    }
    if first.is_assumed || second.is_assumed {
        let text = "its weight is assumed to exceed the difference of the priorities";
        weighted.iter().for_each(|track| track.item.mark(Verdict::Warning, text));
        return Vec::new();
    }
    let weights: Vec<i32> = weighted.iter().map(|track| track.weight.clamp(-253, 253)).collect();
    let weights = Weights { priorities: [first, second].map(|it| it.group.priority.into()), weights: &weights };
    if let Some((failing, choice)) = weights.disagreement() {
        let on = |(mask, member): (usize, &Member<'_>)| {
            let names = weighted.iter().enumerate().filter(|(index, _)| *index < 64 && mask >> index & 1 == 1);
            let names: Vec<&str> = names.map(|(_, track)| track.name.as_str()).collect();
            (!names.is_empty()).then(|| format!("{} on {}", names.join(" and "), member.node))
        };
        let failures: Vec<String> = failing.into_iter().zip([first, second]).filter_map(on).collect();
        let [theirs, ours] = [choice, 1 - choice].map(|at| members[at].node);
        let text = format!(
            "Hearth counts checks instead of adding weights: if {} fail, it chooses {ours}, and keepalived {theirs}",
            failures.join(", and ")
        );
        first.group.item.mark(Verdict::Warning, text);
    }
    let weak = weighted.iter().filter(|track| !weights.moves(track.weight.clamp(-253, 253)));
    weak.map(|track| leave_out(track, "its weight does not exceed the difference of the priorities")).collect()
}
