//! Measures what many groups cost the controllers of a pair in four phases: startup, idling, a standby of the owner,
//! and the takeover of all groups after the owner has lost power.
//!
//!     cargo run --release -p hearth-sim --example groups [GROUPS...]
//!
//! For each phase, this prints the virtual time taken, the number of inputs, the CPU time of both controllers, and the
//! longest time spent on a single input, with the kind of that input.

use hearth_sim::load::{InputKind, LoadedPair};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The length of an idle phase.
const IDLE_DURATION: Duration = Duration::from_secs(20);

#[derive(Default)]
struct PhaseCost {
    /// The count, total time and longest time for each kind of input.
    by_input_kind: BTreeMap<InputKind, (u64, Duration, Duration)>,
}

impl PhaseCost {
    fn measure(&mut self, kind: InputKind, work: &mut dyn FnMut()) {
        let started_at = Instant::now();
        work();
        let elapsed = started_at.elapsed();

        let (count, sum, longest) = self.by_input_kind.entry(kind).or_default();
        *count += 1;
        *sum += elapsed;
        *longest = elapsed.max(*longest);
    }

    fn print(&mut self, groups: usize, phase: &str, duration: Option<Duration>) {
        let inputs: u64 = self.by_input_kind.values().map(|(count, ..)| count).sum();
        let sum: Duration = self.by_input_kind.values().map(|(_, sum, _)| *sum).sum();
        let longest = self.by_input_kind.iter().max_by_key(|(_, (.., longest))| *longest);
        let (kind, longest) = match longest {
            Some((kind, (.., longest))) => (format!("{kind:?}"), *longest),
            None => ("-".to_owned(), Duration::ZERO),
        };
        let duration = duration.map_or("never".into(), |duration| format!("{:.2} s", duration.as_secs_f64()));

        println!(
            "{groups:>5} groups, {phase:<14}{duration:>9}; {inputs:>7} inputs, {:>9.1} ms of CPU time, at most {:>8.3} ms at a time ({kind})",
            sum.as_secs_f64() * 1e3,
            longest.as_secs_f64() * 1e3,
        );

        if std::env::var_os("KINDS").is_some() {
            for (kind, (count, sum, longest)) in &self.by_input_kind {
                println!("        {kind:?}: {count} x {:?}, at most {longest:?}", *sum / *count as u32);
            }
        }
        self.by_input_kind.clear();
    }
}

fn main() {
    let group_counts: Vec<usize> = std::env::args().skip(1).filter_map(|argument| argument.parse().ok()).collect();
    for groups in if group_counts.is_empty() { vec![50, 200, 500] } else { group_counts } {
        let mut cost = PhaseCost::default();
        let mut crowd = LoadedPair::new(groups - groups / 10, groups / 10);
        let duration = crowd.run_until_all_started_on(0, &mut |_, kind, work| cost.measure(kind, work));
        cost.print(groups, "start", duration);

        crowd.run(IDLE_DURATION / 2, &mut |_, _, work| work());
        crowd.run(IDLE_DURATION, &mut |_, kind, work| cost.measure(kind, work));
        cost.print(groups, "rest", Some(IDLE_DURATION));

        crowd.request_status(0);
        crowd.run(Duration::from_millis(1), &mut |_, kind, work| cost.measure(kind, work));
        cost.print(groups, "status", Some(Duration::from_millis(1)));

        crowd.standby(0);
        let duration = crowd.run_until_all_started_on(1, &mut |_, kind, work| cost.measure(kind, work));
        cost.print(groups, "standby", duration);

        crowd.run(IDLE_DURATION, &mut |_, _, work| work());
        crowd.power_off(1);
        let duration = crowd.run_until_all_started_on(0, &mut |_, kind, work| cost.measure(kind, work));
        cost.print(groups, "power off", duration);
    }
}
