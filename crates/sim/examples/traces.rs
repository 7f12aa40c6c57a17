//! Prints one line for each seed: a hash of all outputs and deadlines, a hash of the daemons' final state, and the
//! number of violations. If two builds print the same first hash, they make the same decisions. The second hash also
//! changes when a serialised field changes.
//!
//! `cargo run -p hearth-sim --example traces [crm] FROM TO [NODES] > before`; `crm` selects the generator of crm
//! configurations.

use hearth_sim::{crm, swarm};

fn main() {
    let is_crm = std::env::args().any(|argument| argument == "crm");
    let mut numbers = std::env::args().skip(1).filter_map(|argument| argument.parse::<u64>().ok());
    let (from, to) = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(100));
    let nodes = numbers.next().map(|nodes| nodes as usize);

    for seed in from..to {
        let (trace, violations) = if is_crm {
            crm::hash_plan_outputs(&crm::draw_environment(crm::draw_plan(seed, nodes)))
        } else {
            let verdict = swarm::run(&swarm::draw_environment(swarm::draw_run(seed, nodes)), None, true);
            (verdict.trace, verdict.violations.len())
        };
        let (outputs, state) = trace.map(|trace| (trace.outputs, trace.state)).unwrap_or_default();
        println!("{seed} {outputs:016x} {state:016x} {violations}");
    }
}
