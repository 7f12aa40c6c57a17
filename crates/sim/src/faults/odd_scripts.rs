//! Runs in which the faulty agents have the defects of old scripts (R-TAKE-8).

use crate::act::Act;
use crate::agent::AgentFault;
use crate::run::Run;
use crate::swarm::draw_without_features;
use std::net::IpAddr;

/// Returns the run of a seed in which scripts lack a status, break after their start or outlast their timeouts.
pub fn draw_odd_scripts(seed: u64, nodes: Option<usize>) -> Run {
    let mut run = draw_without_features(seed, nodes);
    for step in &mut run.steps {
        if let Act::Agent { fault: Some(fault), resource, .. } = &mut step.act
            && resource.parse::<IpAddr>().is_err()
        {
            *fault = match *fault {
                AgentFault::ReportsRunning | AgentFault::ReportsStopped => AgentFault::LacksStatus,
                AgentFault::FailStart | AgentFault::FailStop => AgentFault::BreaksAfterStart,
                AgentFault::HangStart | AgentFault::HangStop | AgentFault::Slow => AgentFault::Overruns,
                other => other,
            };
        }
    }
    run
}
