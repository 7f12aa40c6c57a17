//! Prints one line for each seed: a hash of all outputs and deadlines, a hash of the daemons' final state, and the
//! number of violations. If two builds print the same first hash, they make the same decisions. The second hash also
//! changes when a serialised field changes.
//!
//! `cargo run -p hearth-sim --example traces [crm|sparse|cable|scripts|outages|sick] FROM TO [NODES] > before`; the word selects
//! another generator than that of ordinary haresources clusters.

use hearth_sim::{crm, swarm};

fn main() {
    let generator = std::env::args().nth(1).unwrap_or_default();
    let mut numbers = std::env::args().skip(1).filter_map(|argument| argument.parse::<u64>().ok());
    let (from, to) = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(100));
    let nodes = numbers.next().map(|nodes| nodes as usize);

    for seed in from..to {
        let (trace, violations) = if generator == "crm" {
            crm::hash_plan_outputs(&crm::draw_environment(crm::draw_plan(seed, nodes)))
        } else {
            let run = match generator.as_str() {
                "sparse" => swarm::draw_sparse(seed, nodes),
                "cable" => swarm::draw_direct_cable(seed),
                "outages" => swarm::draw_outages(seed),
                "sick" => swarm::draw_sick_services(seed),
                "scripts" => swarm::draw_odd_scripts(seed, nodes),
                _ => swarm::draw_run(seed, nodes),
            };
            let verdict = swarm::run(&swarm::draw_environment(run), None, true);
            (verdict.trace, verdict.violations.len())
        };
        let (outputs, state) = trace.map(|trace| (trace.outputs, trace.state)).unwrap_or_default();
        println!("{seed} {outputs:016x} {state:016x} {violations}");
    }
}
