//! `hearth replay`: runs a recording offline through the same controller that the daemon uses. A recording of another
//! release is only listed.

mod describe;
mod diff;
mod list;
mod load;
mod outputs;
mod step;

use crate::error::{CliError, Exit};
use crate::output::{json_lines, write_stdout};
use crate::tar;
use anyhow::anyhow;
use clap::Args;
use hearth_api::TimelineEvent;
use hearth_display::timeline::TimelineRenderer;
use hearth_display::{OutputStyle, Page, Tone, clock};
use hearth_recording::{Replay, ReplayStep, StoredReader};
use jiff::civil::{DateTime, Time};
use outputs::{collect_secrets, next_step, step_events, to_timeline_event};
use serde_json::json;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

#[derive(Debug, Args)]
pub(crate) struct ReplayOptions {
    /// A recording, or a directory of recordings, of which the newest run is replayed. A recording of another release
    /// cannot be replayed, so its stored records are listed instead
    pub(crate) file: PathBuf,
    /// Stop at a time (`14:05:03.250`, `2026-11-21T14:05:03`) or after the event with this number
    #[arg(long, value_name = "TIME|EVENT")]
    pub(crate) until: Option<String>,
    /// Step through the recording interactively; commands are read from stdin, and `help` lists them
    #[arg(long, conflicts_with_all = ["compare", "json"])]
    pub(crate) step: bool,
    /// Check that this version makes the same decisions as the recorded node; exit with 1 if not, or if another
    /// release wrote the recording
    #[arg(long)]
    pub(crate) compare: bool,
    /// Print one JSON object per line, as `timeline` does; with --compare, print the result as one object
    #[arg(long, short)]
    pub(crate) json: bool,
}

/// Replays the recording and prints its events, or compares the outputs with the recorded ones.
pub(crate) fn run(options: &ReplayOptions, style: &OutputStyle) -> Result<Exit, CliError> {
    let bytes = match newest_recording(&options.file) {
        Some(bytes) => bytes?,
        None => load::load_recording(&options.file)?,
    };
    let to_cli_error = |error| load::replay_error(&options.file, error);
    let reader = StoredReader::new(&bytes).map_err(|error| to_cli_error(error.into()))?;
    if let Some(head) = reader.clone().heads().find(|head| !head.is_replayable) {
        return list::run(reader, &head, options, style);
    }

    let replay = Replay::new(&bytes).map_err(to_cli_error)?;
    collect_secrets(replay.controller());
    let until = StopPoint::from_options(options, replay.wall_ms(replay.now()), style)?;
    if options.step {
        return step::run(replay, until, style, &to_cli_error);
    }

    let mut printer = ReplayPrinter {
        replay,
        renderer: TimelineRenderer::default(),
        first_mismatch: None,
        input_count: 0,
        ended_early: false,
        style,
    };
    while !until.is_passed(&printer.replay) {
        let Some(step) = next_step(&mut printer.replay).map_err(to_cli_error)? else {
            printer.ended_early = !matches!(until, StopPoint::End);
            break;
        };
        let reached = until.is_reached_by(&step);
        let text = printer.render_step(&step, options)?;
        if !options.compare && !write_stdout(&text)? {
            return Ok(Exit::Success);
        }
        if reached {
            break;
        }
    }

    if options.compare && printer.input_count == 0 {
        return Err(CliError::new(
            Exit::Error,
            format!("{}: the recording contains no inputs to compare", options.file.display()),
        )
        .help("other files of the same run may contain inputs; name their directory"));
    }
    write_stdout(&printer.render_summary(options)?)?;
    Ok(if options.compare && printer.first_mismatch.is_some() { Exit::Negative } else { Exit::Success })
}

/// The point at which the replay stops.
enum StopPoint {
    End,
    /// Stop before the first input that is later than this wall time, in milliseconds since 1970.
    WallTime(u64),
    /// Stop after the input that caused the event with this id.
    Event(u64),
}

impl StopPoint {
    /// Returns the point that `--until` names, in a recording that begins at the wall time `start_ms`.
    fn from_options(options: &ReplayOptions, start_ms: u64, style: &OutputStyle) -> Result<StopPoint, CliError> {
        let Some(text) = &options.until else { return Ok(StopPoint::End) };
        StopPoint::parse(text, start_ms, style).map_err(|error| {
            CliError::from_error(Exit::Usage, error)
                .help("write 14:05:03.250, 2026-11-21T14:05:03 or the number of an event")
        })
    }

    /// Parses an event number, a date and time, or a time of day. A time of day means its next occurrence after the
    /// wall time `now_ms`.
    fn parse(text: &str, now_ms: u64, style: &OutputStyle) -> anyhow::Result<StopPoint> {
        let text = text.trim();
        if let Ok(event) = text.trim_start_matches('#').parse() {
            return Ok(StopPoint::Event(event));
        }

        let current = clock::local_time(now_ms, &style.zone);
        let in_zone = |civil: DateTime| civil.to_zoned_datetime(style.zone.clone());
        let moment = if let Ok(moment) = text.parse::<DateTime>() {
            in_zone(moment)?
        } else {
            let time: Time = text.parse().map_err(|_| anyhow!("--until: `{text}` is neither a time nor an event"))?;
            let same_day = in_zone(current.date().to_datetime(time))?;
            if same_day >= current {
                same_day
            } else {
                let next_day = current.date().tomorrow()?;
                in_zone(next_day.to_datetime(time))?
            }
        };
        Ok(StopPoint::WallTime(u64::try_from(moment.timestamp().as_millisecond()).unwrap_or(0)))
    }

    fn is_reached_by(&self, step: &ReplayStep) -> bool {
        matches!(self, StopPoint::Event(id) if step_events(step).any(|event| event.id.0 == *id))
    }

    fn is_passed(&self, replay: &Replay<'_>) -> bool {
        let StopPoint::WallTime(wall_ms) = self else { return false };
        replay.next_at().is_some_and(|at| replay.wall_ms(at) > *wall_ms)
    }
}

/// The state of a non-interactive replay.
struct ReplayPrinter<'a> {
    replay: Replay<'a>,
    renderer: TimelineRenderer,
    /// The first step at which the replay differs from the recording.
    first_mismatch: Option<ReplayStep>,
    input_count: u64,
    /// True if the recording ended before the point given with `--until`.
    ended_early: bool,
    style: &'a OutputStyle,
}

impl ReplayPrinter<'_> {
    /// Counts a step, notes the first mismatch, and returns the text to print for the step.
    fn render_step(&mut self, step: &ReplayStep, options: &ReplayOptions) -> Result<String, CliError> {
        self.input_count += 1;
        let mut text = String::new();
        if !step.matches_recording && self.first_mismatch.is_none() {
            let warning = format!(
                "From input {} on, this version behaves differently from the recorded node, so the following events \
                 may not have happened.",
                step.input_number
            );
            match (options.compare, options.json) {
                (true, _) => {}
                (false, true) => eprintln!("{warning}"),
                (false, false) => {
                    let mut page = Page::new(self.style);
                    page.push_line(Tone::Bad, &warning);
                    text.push_str(page.text());
                }
            }
            self.first_mismatch =
                Some(ReplayStep { outputs: step.outputs.clone(), input: step.input.clone(), ..*step });
        }

        let timeline_events: Vec<TimelineEvent> =
            step_events(step).map(|event| to_timeline_event(event, &self.replay)).collect();
        text.push_str(&if options.json {
            json_lines(&timeline_events)?
        } else {
            self.renderer.render(&timeline_events, 0, self.style)
        });
        Ok(text)
    }

    /// Returns the text that is printed at the end of the replay.
    fn render_summary(&self, options: &ReplayOptions) -> Result<String, CliError> {
        let (replay, style) = (&self.replay, self.style);
        let Some(head) = replay.head() else { return Ok(String::new()) };
        if options.json {
            if !options.compare {
                return Ok(String::new());
            }
            let mismatch = self.first_mismatch.as_ref().map(|step| {
                // JSON of `hearth replay --compare --json`: `differs_at`
                // * `told`: The input.
                // * `orders`: The outputs.
                json!({ "input": step.input_number, "at_ns": step.at.0, "wall_ms": replay.wall_ms(step.at),
                        "told": describe::input(&step.input), "orders": describe::outputs(&step.outputs) })
            });
            // JSON of `hearth replay --compare --json`
            // * `missing`: The number of lost inputs.
            // * `cut`: True if the recording ends within a write.
            // * `ended`: True after a clean shutdown.
            // * `agrees`: True if the decisions were the same.
            let value = json!({
                "schema": 1, "node": head.node.as_str(), "incarnation": head.incarnation.to_string(),
                "version": head.version, "inputs": self.input_count, "missing": replay.missing_inputs(), "cut": replay.is_truncated(),
                "ended": replay.has_ended(), "agrees": self.first_mismatch.is_none(), "differs_at": mismatch,
            });
            return Ok(format!("{value}\n"));
        }

        let mut page = Page::new(style);
        let node = head.node.as_str();
        if options.compare {
            match &self.first_mismatch {
                None => page.push_line(
                    Tone::Good,
                    &format!(
                        "Identical: {} replayed, and every output of {node} matches.",
                        format_input_count(self.input_count)
                    ),
                ),
                Some(step) => page.push_line(Tone::Bad, &self.describe_mismatch(step)),
            };
        } else {
            let last =
                clock::local_time(replay.wall_ms(replay.now()), &style.zone).strftime("%H:%M:%S.%3f").to_string();
            page.push_line(
                Tone::Dim,
                &format!("({} of {node}, the last at {last})", format_input_count(self.input_count)),
            );
            if self.ended_early {
                page.push_line(Tone::Warn, "The recording ends before the point given with --until.");
            }
        }

        if replay.missing_inputs() > 0 {
            let missing = format_input_count(replay.missing_inputs());
            page.push_line(Tone::Warn, &format!("Missing: {missing}. The disk was too slow, or a file is missing."));
        }
        if replay.is_truncated() {
            page.push_line(Tone::Dim, "(truncated during a write: hearthd was killed, or is still running)");
        }
        Ok(page.text().to_owned())
    }

    fn describe_mismatch(&self, step: &ReplayStep) -> String {
        let at = clock::local_time(self.replay.wall_ms(step.at), &self.style.zone).strftime("%H:%M:%S.%3f").to_string();
        let version = self.replay.head().map_or("", |head| head.version.as_str());
        let outputs = describe::outputs(&step.outputs);
        format!(
            "Different from input {} on, at {at}: {}. This version outputs {}; the recorded node (hearth {version}) \
             had another input or output.",
            step.input_number,
            describe::input(&step.input),
            if outputs.is_empty() { "nothing".to_owned() } else { outputs.join(", ") },
        )
    }
}

fn format_input_count(count: u64) -> String {
    if count == 1 { "1 input".to_owned() } else { format!("{count} inputs") }
}

/// Returns the newest recording in a report archive, or `None` if the file is not a report.
fn newest_recording(file: &Path) -> Option<Result<Vec<u8>, CliError>> {
    // Check the tar header first, because a file that is not a report may be very large.
    let mut head = Vec::new();
    File::open(file).ok()?.take(tar::BLOCK_SIZE as u64).read_to_end(&mut head).ok()?;
    tar::read_files(&head)?;

    let bytes = std::fs::read(file).ok()?;
    let recordings = tar::read_files(&bytes)?.into_iter().filter(|(name, _)| name.ends_with(".rec"));
    let no_recording =
        || CliError::new(Exit::Error, format!("{}: there is no recording in this report", file.display()));
    Some(recordings.max().map(|(_, bytes)| bytes.to_vec()).ok_or_else(no_recording))
}
