//! `hearth replay --step`: steps through a recording interactively, forwards or backwards, and shows the state at each
//! point.

use super::outputs::{next_step, step_events, to_timeline_event};
use super::{StopPoint, describe, diff};
use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use crate::why::render_explanation;
use hearth_api::{Reply, Request};
use hearth_controller::{Controller, Input, Output};
use hearth_display::status::{StatusFilter, status_text};
use hearth_display::timeline::TimelineRenderer;
use hearth_display::{OutputStyle, Page, Tone, clock, sanitize};
use hearth_recording::{Bookmark, Replay, ReplayError, ReplayStep, resume, state_as_json};
use serde_json::Value;
use std::io::{BufRead, IsTerminal};

/// The initial number of inputs between two bookmarks.
const BOOKMARK_INTERVAL: u64 = 500;
/// The maximum number of replay bookmarks. When it is exceeded, every second bookmark is dropped, so that the beginning
/// of the recording remains reachable.
const MAX_BOOKMARKS: usize = 64;
/// The maximum number of lines that `diff` prints.
const MAX_DIFF_LINES: usize = 60;

const STEP_HELP: &str = "\
next [N]        replay the next input, or the next N; an empty line does the same
event           continue to the next input that caused an event
back [N]        go back one input, or N
goto N          go to the point just after input N
until WHEN      continue to a time (14:05:03.250) or to an event number
status          show the node's hearth status at this point
why RESOURCE    explain a resource's placement at this point, like hearth why
state [PATH]    print the node's state as JSON, or one part of it, such as lease.term
diff [N [M]]    show state changes since the previous input, since input N, or between N and M
quit            exit
";

type ErrorMapper<'a> = &'a dyn Fn(ReplayError) -> CliError;

struct StepSession<'a> {
    replay: Replay<'a>,
    /// The bookmarks to which the replay can return, ordered by input number.
    bookmarks: Vec<Bookmark<'a>>,
    bookmark_interval: u64,
    /// The number of the first input at which the replay differs from the recording.
    first_mismatch: Option<u64>,
    renderer: TimelineRenderer,
    style: &'a OutputStyle,
    map_error: ErrorMapper<'a>,
}

/// Reads and executes commands from stdin until `quit` or the end of the input.
pub(crate) fn run<'a>(
    replay: Replay<'a>,
    until: StopPoint,
    style: &'a OutputStyle,
    map_error: ErrorMapper<'a>,
) -> Result<Exit, CliError> {
    let is_interactive = std::io::stdin().is_terminal();
    let (bookmarks, renderer) = (Vec::new(), TimelineRenderer::default());
    let mut session = StepSession {
        replay,
        bookmarks,
        bookmark_interval: BOOKMARK_INTERVAL,
        first_mismatch: None,
        renderer,
        style,
        map_error,
    };
    session.add_bookmark();

    let mut text = session.describe_start();
    if !matches!(until, StopPoint::End) {
        text.push_str(&session.run_until(|step, _| until.is_reached_by(step), |replay| until.is_passed(replay))?);
    }
    if is_interactive {
        text.push_str("(help lists the commands)\n");
    }

    let mut lines = std::io::stdin().lock().lines();
    loop {
        if is_interactive {
            text.push_str("replay> ");
        }
        if !write_stdout(&text)? {
            return Ok(Exit::Success);
        }

        let Some(Ok(line)) = lines.next() else { return Ok(Exit::Success) };
        let words: Vec<&str> = line.split_whitespace().collect();
        if matches!(words[..], ["quit" | "q" | "exit"]) {
            return Ok(Exit::Success);
        }

        text = match session.execute_command(&words) {
            Ok(text) => text,
            Err(error) if error.exit == Exit::Usage => format!("{}\n", sanitize(&error.text)),
            Err(error) => return Err(error),
        };
    }
}

fn usage_error(text: impl Into<String>) -> CliError {
    CliError::new(Exit::Usage, text)
}

fn parse_number(word: &str) -> Result<u64, CliError> {
    word.parse().map_err(|_| usage_error(format!("`{word}` is not a number")))
}

impl<'a> StepSession<'a> {
    fn execute_command(&mut self, words: &[&str]) -> Result<String, CliError> {
        match words {
            [] | ["next" | "n"] => self.step_forward(1),
            ["next" | "n", count] => self.step_forward(parse_number(count)?),
            ["event" | "e"] => self.run_until(|step, _| step_events(step).next().is_some(), |_| false),
            ["back" | "b"] => self.go_to(self.replay.input_number().saturating_sub(1)),
            ["back" | "b", count] => self.go_to(self.replay.input_number().saturating_sub(parse_number(count)?)),
            ["goto" | "g", to] => self.go_to(parse_number(to)?),
            ["until" | "u", when] => {
                let until = StopPoint::parse(when, self.replay.wall_ms(self.replay.now()), self.style)
                    .map_err(|error| CliError::from_error(Exit::Usage, error))?;
                self.run_until(|step, _| until.is_reached_by(step), |replay| until.is_passed(replay))
            }
            ["status" | "s"] => self.status(),
            ["why" | "w", resource] => self.explain_placement(resource),
            ["state"] => self.state_text(""),
            ["state", path] => self.state_text(path),
            ["diff" | "d"] => self.diff_text(self.replay.input_number().saturating_sub(1), self.replay.input_number()),
            ["diff" | "d", from] => self.diff_text(parse_number(from)?, self.replay.input_number()),
            ["diff" | "d", from, to] => self.diff_text(parse_number(from)?, parse_number(to)?),
            ["help" | "h" | "?"] => Ok(STEP_HELP.to_owned()),
            _ => Err(usage_error(format!("there is no command `{}`; help lists them", words.join(" ")))),
        }
    }

    fn describe_start(&self) -> String {
        let Some(head) = self.replay.head() else { return String::new() };
        let date = clock::format_date(head.wall_ms, &self.style.zone);
        format!("{}, hearth {}, from {date}, after input {}\n", head.node, head.version, self.replay.input_number())
    }

    fn step(&mut self) -> Result<Option<ReplayStep>, CliError> {
        let step = next_step(&mut self.replay).map_err(self.map_error)?;
        if let Some(step) = step.as_ref().filter(|step| !step.matches_recording) {
            self.first_mismatch.get_or_insert(step.input_number);
        }
        if self
            .bookmarks
            .last()
            .is_none_or(|last| self.replay.input_number() >= last.input_number() + self.bookmark_interval)
        {
            self.add_bookmark();
        }
        Ok(step)
    }

    fn add_bookmark(&mut self) {
        self.bookmarks.extend(self.replay.bookmark());
        if self.bookmarks.len() > MAX_BOOKMARKS {
            let mut keep = false;
            self.bookmarks.retain(|_| {
                keep = !keep;
                keep
            });
            self.bookmark_interval *= 2;
        }
    }

    fn step_forward(&mut self, count: u64) -> Result<String, CliError> {
        let end = self.replay.input_number().saturating_add(count);
        self.run_until(|step, _| step.input_number >= end, |_| false)
    }

    /// Replays until `stop_after` accepts a step, or until `stop_before` is true before a step. Returns the events
    /// along the way and a description of the last input.
    fn run_until(
        &mut self,
        stop_after: impl Fn(&ReplayStep, &Replay<'a>) -> bool,
        stop_before: impl Fn(&Replay<'a>) -> bool,
    ) -> Result<String, CliError> {
        let (mut text, mut last) = (String::new(), None);
        while !stop_before(&self.replay) {
            let Some(step) = self.step()? else {
                text.push_str(&last.map_or_else(String::new, |step| self.describe_step(&step)));
                return Ok(text + "(the recording ends here)\n");
            };

            let timeline_events: Vec<_> =
                step_events(&step).map(|event| to_timeline_event(event, &self.replay)).collect();
            let is_target = stop_after(&step, &self.replay);
            if is_target {
                text.push_str(&self.describe_step(&step));
            }
            text.push_str(&self.renderer.render(&timeline_events, 0, self.style));
            last = (!is_target).then_some(step);
            if is_target {
                break;
            }
        }
        Ok(text + &last.map_or_else(String::new, |step| self.describe_step(&step)))
    }

    fn describe_step(&self, step: &ReplayStep) -> String {
        let mut page = Page::new(self.style);
        let at = clock::local_time(self.replay.wall_ms(step.at), &self.style.zone).strftime("%H:%M:%S.%3f").to_string();
        page.push_line(
            Tone::Heading,
            &format!("input {} at {at}: {}", step.input_number, describe::input(&step.input)),
        );
        let outputs = describe::outputs(&step.outputs);
        if !outputs.is_empty() {
            page.push_line(Tone::Dim, &format!("  outputs: {}", outputs.join(", ")));
        }

        match self.first_mismatch {
            Some(first) if first == step.input_number => {
                page.push_line(Tone::Bad, "  from here on, the replay differs from the recording")
            }
            Some(first) if !step.matches_recording => {
                page.push_line(Tone::Dim, &format!("  (differs from the recording since input {first})"))
            }
            _ => {}
        }
        page.text().to_owned()
    }

    /// Moves to the point just after input `target`, without printing events. Returns the last step that it replayed.
    fn seek(&mut self, target: u64) -> Result<Option<ReplayStep>, CliError> {
        if target < self.replay.input_number() {
            let bookmark = self.bookmarks.iter().rev().find(|bookmark| bookmark.input_number() <= target).cloned();
            let bookmark = bookmark.ok_or_else(|| usage_error("the recording begins after that input"))?;
            self.replay.return_to(&bookmark).map_err(self.map_error)?;
            self.renderer = TimelineRenderer::default();
        }

        let mut last = None;
        while self.replay.input_number() < target {
            match self.step()? {
                Some(step) => last = Some(step),
                None => return Err(usage_error("the recording ends before that input")),
            }
        }
        Ok(last)
    }

    fn go_to(&mut self, target: u64) -> Result<String, CliError> {
        let step = self.seek(target)?;
        Ok(step.map_or_else(|| self.describe_start(), |step| self.describe_step(&step)))
    }

    fn controller(&self) -> Result<&Controller, CliError> {
        self.replay.controller().ok_or_else(|| {
            usage_error("inputs are missing here, so the state is unknown until the next part of the recording")
        })
    }

    fn status(&self) -> Result<String, CliError> {
        let now = self.replay.now();
        let mut status = self.controller()?.status(now);
        let boot_to_wall_ms = |ms: u64| self.replay.wall_ms(hearth_types::Timestamp(ms.saturating_mul(1_000_000)));
        status.wall_ms = self.replay.wall_ms(now);
        status.failures.iter_mut().for_each(|failure| failure.wall_ms = boot_to_wall_ms(failure.wall_ms));
        if let Some(change) = &mut status.last_change {
            change.wall_ms = boot_to_wall_ms(change.wall_ms);
        }
        Ok(status_text(&status, StatusFilter::All, self.style))
    }

    /// Explains a resource's placement. The request goes to a copy of the controller, because it is not part of the
    /// recording.
    fn explain_placement(&self, resource: &str) -> Result<String, CliError> {
        let bookmark = self.replay.bookmark().ok_or_else(state_unavailable)?;
        let mut copy = resume(bookmark.checkpoint()).map_err(|error| usage_error(error.to_string()))?;
        let (token, mut outputs) = (u64::MAX, Vec::new());
        let request = Request::Why { resource: resource.to_owned() };
        copy.handle(self.replay.now(), Input::Request { token, request, by: "replay".into() }, &mut outputs);

        for output in outputs {
            let Output::Reply { token: u64::MAX, reply, .. } = output else { continue };
            match *reply {
                Reply::Why { why: mut explanation } => {
                    for event in &mut explanation.history {
                        event.wall_ms = self.replay.wall_ms(hearth_types::Timestamp(event.at_ns));
                    }
                    return Ok(render_explanation(&explanation, self.style));
                }
                Reply::Refused { reason, .. } | Reply::Failed { reason, .. } => return Err(usage_error(reason)),
                _ => {}
            }
        }
        Err(usage_error("no explanation is available"))
    }

    fn state(&self) -> Result<Value, CliError> {
        state_as_json(self.controller()?).map_err(|_| state_unavailable())
    }

    fn state_text(&self, path: &str) -> Result<String, CliError> {
        let state = self.state()?;
        let value = diff::value_at(&state, path).ok_or_else(|| usage_error(format!("the state has no `{path}`")))?;
        serde_json::to_string_pretty(value).map(|text| text + "\n").map_err(|error| usage_error(error.to_string()))
    }

    fn diff_text(&mut self, from: u64, to: u64) -> Result<String, CliError> {
        let current = self.replay.input_number();
        let states = (|| {
            self.seek(from)?;
            let before = self.state()?;
            self.seek(to)?;
            Ok::<_, CliError>((before, self.state()?))
        })();
        self.seek(current)?;
        let (before, after) = states?;

        let (lines, omitted) = diff::diff_lines(&before, &after, MAX_DIFF_LINES);
        let mut page = Page::new(self.style);
        page.push_line(Tone::Heading, &format!("input {from} -> {to}"));
        for line in &lines {
            page.push("  ").push(line).end_line();
        }
        if lines.is_empty() {
            page.push_line(Tone::Dim, "  (nothing changed)");
        } else if omitted > 0 {
            page.push_line(Tone::Dim, &format!("  ({omitted} more)"));
        }
        Ok(page.text().to_owned())
    }
}

fn state_unavailable() -> CliError {
    usage_error("the state is not available during this step; use `next` and try again")
}
