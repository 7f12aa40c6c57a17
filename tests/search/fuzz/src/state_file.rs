//! A daemon starts with an edited state file and journal, and then handles its recorded inputs. The files must be either
//! restored or rejected with an error. On disk each line also has a checksum, so such input can only come from a manual
//! edit or from another version.

use crate::samples;
use hearth_controller::{Controller, Input, Start};
use hearth_recording::InitialState;
use hearth_types::Timestamp;

/// The number of recorded inputs that follow the start.
const FOLLOWING_INPUTS: usize = 40;

/// A daemon that has started with a stored state.
struct Restart {
    start: Start,
    /// The state file and the lines of the journal, separated by line breaks.
    files: String,
    inputs: Vec<(Timestamp, Input)>,
}

thread_local! {
    static RESTARTS: Vec<Restart> = samples::RECORDINGS.iter().filter_map(restart_of).collect();
}

fn restart_of(recording: &hearth_sim::Recording) -> Option<Restart> {
    let InitialState::Start(start) = samples::head(recording).initial_state else { return None };
    let files = [&[start.state.clone()?], &start.log[..]].concat().join("\n");
    Some(Restart { start: *start, files, inputs: samples::inputs(recording).take(FOLLOWING_INPUTS).collect() })
}

/// Returns true if the daemon has accepted the files.
fn start_with(restart: &Restart, files: &str) -> bool {
    let mut lines = files.split('\n').map(str::to_owned);
    let start = Start { state: lines.next(), log: lines.collect(), ..restart.start.clone() };
    let mut now = start.now;
    let Ok(mut node) = Controller::new(start) else { return false };
    for (at, input) in restart.inputs.iter().cloned() {
        now = at;
        node.handle(now, input, &mut Vec::new());
    }
    node.status(now);
    true
}

pub(crate) fn run(bytes: &[u8]) {
    let [choice, edits @ ..] = bytes else { return };
    RESTARTS.with(|restarts| {
        let restart = &restarts[usize::from(*choice) % restarts.len()];
        let mut files = restart.files.clone().into_bytes();
        crate::apply_byte_edits(&mut files, edits);
        start_with(restart, &String::from_utf8_lossy(&files));
    });
}

#[test]
fn the_largest_number_in_place_of_any_other_causes_no_overflow() {
    RESTARTS.with(|restarts| {
        assert!(restarts.len() > 2);
        for restart in restarts {
            let files = &restart.files;
            assert!(start_with(restart, files));
            let numbers = files.match_indices([':', '[', ',']).map(|(at, _)| files.split_at(at + 1));
            for (before, rest) in numbers.filter(|(_, rest)| rest.starts_with(|digit: char| digit.is_ascii_digit())) {
                let after = rest.trim_start_matches(|digit: char| digit.is_ascii_digit());
                start_with(restart, &format!("{before}{}{after}", u64::MAX));
            }
        }
    });
}
