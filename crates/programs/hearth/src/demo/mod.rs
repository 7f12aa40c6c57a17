//! `hearth demo`: runs a real pair on this host, injects faults, and measures the interruption for a client.
//!
//! The nodes are namespaces (`hearth-lab`) that run the real daemon. Nothing outside the namespaces is changed, and
//! everything is removed when this process ends, whatever the cause.

mod interactive;
mod outcome;
pub(crate) mod runner;
mod scenes;

use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use clap::Args;
use hearth_display::{OutputStyle, Page, Tone};
use outcome::ScenarioOutcome;
use runner::{DemoCluster, MARGIN_MS};
use scenes::DEMO_SCENARIOS;

#[derive(Debug, Default, Args)]
pub(crate) struct DemoOptions {
    /// Keep the cluster running after the demo so that you can experiment; press Ctrl-C to stop it
    #[arg(long)]
    pub(crate) stay: bool,
}

/// Runs all demo scenarios. Exits with 1 if any scenario has failed.
pub(crate) fn run(options: &DemoOptions, style: &OutputStyle) -> Result<Exit, CliError> {
    let to_cli_error = |error: anyhow::Error| {
        let mut message = format!("{error:#}");
        let remedies = message.find('\n').map(|index| message.split_off(index)).unwrap_or_default();
        let remedies = remedies.lines().filter(|line| !line.is_empty());
        remedies.fold(CliError::new(Exit::Error, message), CliError::help)
    };

    hearth_lab::ensure_root_in_namespace().map_err(to_cli_error)?;
    write_stdout(&render_introduction(style))?;
    let mut demo = DemoCluster::new().map_err(to_cli_error)?;

    let mut outcomes = Vec::new();
    for (index, scene) in DEMO_SCENARIOS.iter().enumerate() {
        let mut page = Page::new(style);
        page.push_line(Tone::Heading, &format!("{:2}  {}", index + 1, scene.title));
        write_stdout(page.text())?;

        let outcome = demo.run_scenario(scene);
        write_stdout(&render_outcome(&outcome, style))?;
        let must_stop = outcome.is_fatal;
        outcomes.push(outcome);
        if must_stop {
            break;
        }
    }

    write_stdout(&render_summary(&outcomes, style))?;
    let all_passed = outcomes.len() == DEMO_SCENARIOS.len() && outcomes.iter().all(|outcome| outcome.failure.is_none());
    if options.stay {
        interactive::keep_running(&demo, style).map_err(to_cli_error)?;
    }
    Ok(if all_passed { Exit::Success } else { Exit::Negative })
}

fn render_introduction(style: &OutputStyle) -> String {
    let mut page = Page::new(style);
    page.push_line(
        Tone::Heading,
        "Two nodes, alder and birch, keep one small web service reachable through eleven faults.",
    );
    for line in [
        "",
        "    client ----+------------+--------------  service network    10.77.0.0/24  (eth0)",
        "               |            |",
        "             alder        birch              the service is at  10.77.0.50, on one of them",
        "               |            |",
        "               +------------+--------------  heartbeat network  10.78.0.0/24  (eth1)",
        "",
        "The nodes are network namespaces on this machine and run the real hearthd. Each sends a heartbeat every 50 ms, and is",
        "declared dead after 500 ms of silence (deadtime). The client sends a request every 2 ms; \"waited\" is its \
         longest wait.",
        "An observer also queries each node directly. If both respond at once, that is a split-brain.",
        "",
    ] {
        page.push(line).end_line();
    }
    page.text().to_owned()
}

fn render_outcome(outcome: &ScenarioOutcome, style: &OutputStyle) -> String {
    let mut page = Page::new(style);
    match &outcome.failure {
        None => {
            page.push("      client   ").push_styled(Tone::Good, &format!("waited {}", outcome.gap_text()));
            page.push(&format!(" ({})", outcome.cause_text())).end_line();
        }
        Some(failure) => {
            page.push("      FAILED   ").push_styled(Tone::Bad, failure).end_line();
        }
    }

    page.push(&format!("      owner    {}", outcome.owners_text())).end_line();
    if let Some(explanation) = &outcome.explanation {
        page.push("      why      ").push_styled(Tone::Dim, explanation).end_line();
    }
    if let Some(recovery) = &outcome.recovery {
        page.push(&format!("      then     {recovery}")).end_line();
    }
    page.text().to_owned() + "\n"
}

fn render_summary(outcomes: &[ScenarioOutcome], style: &OutputStyle) -> String {
    let mut page = Page::new(style);
    page.push_line(Tone::Heading, "How long the client waited");
    page.push("").end_line();

    let row = |cells: [&str; 6]| {
        format!("  {:52} {:>10} {:>10} {:>10}  {:16} {}", cells[0], cells[1], cells[2], cells[3], cells[4], cells[5])
            .trim_end()
            .to_owned()
    };
    page.push_line(Tone::Dim, &row(["scene", "waited ms", "timer ms", "two owners", "owner", ""]));
    for outcome in outcomes {
        let gap = format!("{:.1}", outcome.gap_ms);
        let timers = outcome.timers_ms.map_or("-".to_owned(), |timers_ms| timers_ms.to_string());
        let two_owners = format!("{:.0}", outcome.two_owners_ms);
        let verdict = match (&outcome.failure, &outcome.inconclusive_stall_ms) {
            (Some(_), _) => "FAILED",
            (None, Some(_)) => "inconclusive",
            (None, None) => "ok",
        };
        page.push(&row([outcome.title, &gap, &timers, &two_owners, &outcome.owner_sequence, verdict])).end_line();
    }

    page.push("").end_line();
    let failed = outcomes.iter().filter(|outcome| outcome.failure.is_some()).count();
    let inconclusive =
        outcomes.iter().filter(|outcome| outcome.failure.is_none() && outcome.inconclusive_stall_ms.is_some()).count();
    let skipped = DEMO_SCENARIOS.len() - outcomes.len();
    match (failed, skipped) {
        (0, 0) if inconclusive > 0 => page.push_line(
            Tone::Good,
            &format!(
                "No scene failed. In {inconclusive} of {} scenes, this machine was too busy to measure the client's wait reliably.",
                outcomes.len()
            ),
        ),
        (0, 0) => page.push_line(Tone::Good, &format!("All {} scenes passed.", outcomes.len())),
        (failed, 0) => page.push_line(Tone::Bad, &format!("{failed} of {} scenes failed.", outcomes.len())),
        (failed, skipped) => {
            page.push_line(Tone::Bad, &format!("{failed} scenes failed, and {skipped} later scenes could not be run."))
        }
    };

    for line in [
        "The timer is deadtime if the owner stops responding, and carrier_grace if its service cable is pulled. A scene fails",
        &format!(
            "if two nodes respond at once, the wrong node serves, or the client waits {MARGIN_MS} ms longer than the timer."
        ),
    ] {
        page.push(line).end_line();
    }
    page.text().to_owned()
}
