//! Formats a trace of the model in the terms of the protocol.

use crate::cluster_state::{A, LogEntry, NODES, Node, Voters};
use crate::state::{ModelState, Ticks};
use crate::steps::Step;
use std::fmt::Write;

const NODE_NAMES: [&str; 4] = ["a", "b", "c", "d"];

/// Formats a trace with one line for each step, followed by the step's consequences. Consecutive ticks share a line.
pub fn format_trace(trace: &[(ModelState, Option<Step>)]) -> String {
    let mut output = String::new();
    let Some((first, _)) = trace.first() else { return output };
    let mut line = |text: String| {
        let _ = writeln!(output, "      {text}");
    };
    line(format!(
        "a serves, b and c have just acknowledged it, and all three are voters. {}",
        describe_gate(first.gate_ticks)
    ));

    let mut waited = 0;
    for (index, (before, step)) in trace.iter().enumerate() {
        let (Some(step), Some((after, _))) = (step, trace.get(index + 1)) else { continue };
        if *step == Step::Tick {
            waited += 1;
            if trace.get(index + 1).is_some_and(|(_, next)| *next == Some(Step::Tick)) {
                continue;
            }
        }

        let mut text = describe_step(*step, before, after, waited);
        if *step == Step::Tick {
            waited = 0;
        }

        let revocations = describe_revocations(before, after);
        if !revocations.is_empty() {
            let _ = write!(text, " {revocations}");
        }
        if before.gate_ticks != after.gate_ticks || *step == Step::Tick {
            let _ = write!(text, " {}", describe_gate(after.gate_ticks));
        }
        line(text);

        if after.log != before.log
            && let Some(entry) = after.log.at(before.log.len())
        {
            line(format!("= decided: {}", describe_entry(entry)));
        }
    }

    line(
        "=> Another node starts the resource, as the cluster state allows, while a still answers: two owners."
            .to_owned(),
    );
    output
}

fn describe_gate(ticks: Ticks) -> String {
    match ticks {
        0 => "[a is silent]".to_owned(),
        1 => "[a answers for 1 more tick]".to_owned(),
        ticks => format!("[a answers for {ticks} more ticks]"),
    }
}

fn format_voters(voters: Voters) -> String {
    voters.nodes().map(|node| NODE_NAMES[node]).collect::<Vec<_>>().join(", ")
}

fn describe_entry(entry: LogEntry) -> String {
    match entry {
        LogEntry::Lost(generation) => format!("a is lost (generation {generation})"),
        LogEntry::Renew => "a continues in its next generation".to_owned(),
        LogEntry::Admit => "a, which was lost, rejoins in its next generation".to_owned(),
        LogEntry::Proven => "a's lease has provably expired, so its resource is free".to_owned(),
        LogEntry::Switch(voters) => format!("the epoch ends; {} vote next", format_voters(voters)),
        LogEntry::Other => "an unrelated entry".to_owned(),
    }
}

fn describe_acceptance(before: &ModelState, voter: Node, round: u8) -> String {
    let entry = before.rounds[usize::from(round) - 1].and_then(|round| round.proposed).unwrap_or(LogEntry::Other);
    let name = NODE_NAMES[voter];
    let overwritten = before.node_states[voter]
        .accepted
        .map_or(String::new(), |(_, old)| format!(", which overwrites \"{}\"", describe_entry(old)));
    format!("{name} accepts \"{}\"{overwritten}", describe_entry(entry))
}

fn describe_step(step: Step, before: &ModelState, after: &ModelState, ticks: Ticks) -> String {
    match step {
        Step::Tick if ticks == 1 => "One tick passes.".to_owned(),
        Step::Tick => format!("{ticks} ticks pass."),
        Step::Acknowledge(voter) => {
            let next_voters = after.acks[voter].and_then(|ack| ack.next_voters);
            let next_voters = next_voters
                .map_or(String::new(), |next| format!(" It reports that {} vote next.", format_voters(next)));
            format!("{} acknowledges a heartbeat of a.{next_voters}", NODE_NAMES[voter])
        }
        Step::ActLate => "a wakes from a pause and opens its gate, as it had decided before.".to_owned(),
        Step::Elect(first, second) => {
            let round = after.rounds.iter().flatten().count();
            let (first, second) = (NODE_NAMES[first], NODE_NAMES[second]);
            let proposed = after.rounds[round - 1].and_then(|round| round.proposed);
            let proposed =
                proposed.map_or(String::new(), |entry| format!(" It must propose \"{}\".", describe_entry(entry)));
            format!("A new leader has the promises of {first} and {second} (round {round}).{proposed}")
        }
        Step::Propose(entry) => format!("The DC proposes: {}.", describe_entry(entry)),
        Step::Accept(voter, round) => format!("{}.", describe_acceptance(before, voter, round)),
        Step::AcceptAndForget(voter, round) => {
            format!(
                "{}, but is killed before that is on its disk, and starts again.",
                describe_acceptance(before, voter, round)
            )
        }
        Step::Learn(node) => {
            let from = usize::from(before.node_states[node].applied_count);
            let upto = usize::from(after.node_states[node].applied_count).max(from + 1);
            let entries: Vec<String> =
                (from..upto).filter_map(|index| before.log.at(index)).map(describe_entry).collect();
            format!("{} learns: {}.", NODE_NAMES[node], entries.join("; "))
        }
        Step::Reconfigure => format!("The lease of a is configured to last {} ticks.", after.configured_lease),
        Step::Crash(A) => "The daemon of a is killed and started again; its gate stays as it is.".to_owned(),
        Step::Crash(node) => format!("The daemon of {} is killed and started again.", NODE_NAMES[node]),
    }
}

/// Describes the revocations that were first reported in this step.
fn describe_revocations(before: &ModelState, after: &ModelState) -> String {
    let describe = |node: &Node| {
        let revocation = after.revocations[*node]?;
        let is_old = before.revocations[*node].is_some_and(|previous| previous.generation == revocation.generation);
        let age = match revocation.age {
            0 => "a moment ago".to_owned(),
            1 => "1 tick ago or more".to_owned(),
            age => format!("{age} ticks ago or more"),
        };
        (!is_old).then(|| {
            format!(
                "{} reports that it has revoked generation {}, and last acknowledged it {age}.",
                NODE_NAMES[*node], revocation.generation
            )
        })
    };
    NODES.iter().filter_map(describe).collect::<Vec<_>>().join(" ")
}
