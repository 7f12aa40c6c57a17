//! Checks the bounds on the outputs per input, the inputs and writes per second, the size of the stored state, and the
//! deadlines at one instant.

use super::{Checker, Observation, ViolationReporter};
use crate::act::Act;
use crate::layout::ms;
use crate::site::Site;
use hearth_types::Timestamp;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

/// The maximum number of outputs for one input. A higher number indicates a runaway loop.
const OUTPUTS_MAX: usize = 3000;
/// The maximum number of inputs that a node may handle per second with a keepalive of 50 ms. The limit is multiplied by
/// the square of the cluster size. A higher rate indicates a message loop between the nodes.
const INPUTS_PER_SECOND_MAX: u32 = 400;
/// The inputs that one group causes on a node when it starts or moves. All groups may do so within one second.
const INPUTS_PER_GROUP: u32 = 40;
/// The maximum number of writes that one node may request per second. A higher rate indicates that a decision is made
/// repeatedly. Requests are counted instead of completions, because a disk that recovers from a hang completes the
/// writes of many seconds at once.
const WRITES_PER_SECOND_MAX: u32 = 250;
/// The writes that one joining node or one starting group causes: three log entries, each of which is stored and then
/// committed. Many of them may come up within one second.
const WRITES_PER_ITEM: u32 = 6;
/// The writes that the founding of a cluster adds: the election, the configuration, the protocol version and resent reports.
const FOUNDING_WRITES: u32 = 50;
/// The most lines in a log.
const LOG_LINES_MAX: usize = 2000;
/// The most lines for each group, if that is more. The daemon rewrites the state file after three lines for each group.
const LOG_LINES_PER_GROUP: usize = 4;
/// The largest size of a state file.
const STATE_BYTES_MAX: usize = 4 << 20;
/// The number of deadlines at one instant that indicates a spinning timer.
const DEADLINE_SPINS_MAX: u32 = 200;

/// The beginning of the current interval, and the number of occurrences in it.
type RateCounter = (Timestamp, u32);

/// A counter for each node.
#[derive(Clone, Debug, Default)]
struct RateCounters(Vec<Option<RateCounter>>);

impl RateCounters {
    fn get_mut(&mut self, now: Timestamp, node: usize) -> &mut RateCounter {
        if self.0.len() <= node {
            self.0.resize(node + 1, None);
        }
        self.0[node].get_or_insert((now, 0))
    }
}

/// Counts inputs, writes and deadlines of each node.
#[derive(Clone, Debug, Default)]
pub struct BoundsChecker {
    spins: RateCounters,
    inputs: RateCounters,
    writes: RateCounters,
    /// The time of the last thaw. The packets of a whole freeze arrive at that moment.
    thawed_at: Option<Timestamp>,
}

/// Counts one occurrence, and returns the number within the current second.
fn count_in_second(counters: &mut RateCounters, now: Timestamp, node: usize) -> u32 {
    let (since, count) = counters.get_mut(now, node);
    if now.since(*since) >= SECOND {
        (*since, *count) = (now, 0);
    }
    *count += 1;
    *count
}

/// Returns the number of groups in the largest configuration.
fn count_groups(site: &Site) -> usize {
    site.layout.variants.iter().map(Vec::len).max().unwrap_or(0)
}

/// Returns true when `count` first exceeds `limit`, and again at each multiple of `limit`.
///
/// A simulation in an endless loop therefore soon reaches the maximum number of violations and ends. A simulation that
/// is merely too busy continues, so that the other checkers can still examine it.
fn should_report_excess(count: u32, limit: u32) -> bool {
    count > limit && (count - 1).is_multiple_of(limit)
}

impl Checker for BoundsChecker {
    fn name(&self) -> &'static str {
        "bounds"
    }

    fn observes_inputs(&self) -> bool {
        true
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        match observation {
            Observation::Act(Act::Thaw(_) | Act::Resume(_)) => self.thawed_at = Some(site.now),
            Observation::Outputs { node, count, has_write } => {
                let is_backlog = self.thawed_at == Some(site.now);
                let inputs = if is_backlog { 0 } else { count_in_second(&mut self.inputs, site.now, *node) };
                let nodes = site.hosts.len() as u32;
                let keepalive_factor =
                    (ms(50).as_micros() / site.layout.timing.keepalive.as_micros().max(1)).max(1) as u32;
                let groups = count_groups(site) as u32;

                let inputs_max =
                    (INPUTS_PER_SECOND_MAX * keepalive_factor * nodes * nodes).max(INPUTS_PER_GROUP * groups);
                if should_report_excess(inputs, inputs_max) {
                    reporter.report(format!("{} has {inputs} inputs within a second", site.name(*node)));
                }
                if *count > OUTPUTS_MAX {
                    reporter.report(format!("{count} outputs of one input on {}", site.name(*node)));
                }

                if *has_write {
                    let writes = count_in_second(&mut self.writes, site.now, *node);
                    let limit = WRITES_PER_SECOND_MAX.max(FOUNDING_WRITES + WRITES_PER_ITEM * (nodes + groups));
                    if should_report_excess(writes, limit) {
                        reporter.report(format!("{} requests {writes} writes within a second", site.name(*node)));
                    }
                }
            }
            Observation::Written { node } => {
                let disk = &site.hosts[*node].disk;
                let is_state_too_large = disk.state.as_ref().is_some_and(|state| state.len() > STATE_BYTES_MAX);
                if disk.log.len() > LOG_LINES_MAX.max(LOG_LINES_PER_GROUP * count_groups(site)) || is_state_too_large {
                    reporter.report(format!("the state of {} grows without bound", site.name(*node)));
                }
            }
            Observation::Deadline { node } => {
                let (at, count) = self.spins.get_mut(site.now, *node);
                if *at != site.now {
                    (*at, *count) = (site.now, 0);
                }
                *count += 1;
                if *count == DEADLINE_SPINS_MAX {
                    reporter.report(format!("{} asks for a deadline that never moves", site.name(*node)));
                }
            }
            _ => {}
        }
    }
}
