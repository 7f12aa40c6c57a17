//! `hearth drill --dry-run`: runs the readiness tests on all nodes, and lists their results.

use crate::connection::run_on_node;
use crate::error::{CliError, Exit};
use crate::output::{quote_argument, write_stdout};
use hearth_api::{FileOperation, FileResult, GroupReadiness, GroupView, NodeView, Status, TestResult};
use hearth_display::clock::format_duration_ms;
use hearth_display::{OutputStyle, Page, Tone};
use hearth_types::NodeFact;
use serde_json::json;
use std::path::Path;
use std::time::{Duration, Instant};

/// The time in which a node must finish its tests. It outlasts the daemon's own limit for a peer.
const TEST_TIMEOUT: Duration = Duration::from_secs(70);
/// The time that the nodes get to learn that a group has started. Until then they have nothing to test.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// The results of one node, or the reason why it has run no tests.
type NodeResults<'a> = (&'a NodeView, Result<Vec<GroupReadiness>, String>);

/// Tests all groups, or only `group`. The exit code is negative if a test has failed or a node could not be tested.
pub(super) fn run(
    socket: &Path,
    status: &Status,
    group: Option<&GroupView>,
    json: bool,
    style: &OutputStyle,
) -> Result<Exit, CliError> {
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    let mut results: Vec<NodeResults<'_>> = Vec::new();
    for node in status.nodes.iter().filter(|node| !node.witness) {
        let mut tested = test_node(socket, node)?;
        let runs_elsewhere = |group: &GroupView| {
            group.state == hearth_api::RunState::Started && group.node.as_ref().is_some_and(|owner| *owner != node.name)
        };
        while tested.as_ref().is_ok_and(Vec::is_empty)
            && status.groups.iter().any(runs_elsewhere)
            && Instant::now() < deadline
        {
            std::thread::sleep(Duration::from_millis(100));
            tested = test_node(socket, node)?;
        }
        if let Ok(tested) = &mut tested {
            tested.retain(|result| group.is_none_or(|group| group.id == result.group));
            tested.iter_mut().for_each(|result| add_failed_starts(status, node, result));
        }
        results.push((node, tested));
    }

    let is_ready = |groups: &Vec<GroupReadiness>| groups.iter().all(|group| group.failure().is_none());
    let passed = results.iter().all(|(_, tested)| tested.as_ref().is_ok_and(is_ready));
    if json {
        // JSON of `hearth drill --dry-run --json`: `nodes[]`
        let describe = |(node, tested): &NodeResults<'_>| json!({ "name": node.name, "groups": tested.as_deref().unwrap_or_default(), "error": tested.as_ref().err() });
        let nodes: Vec<_> = results.iter().map(describe).collect();
        // JSON of `hearth drill --dry-run --json`
        write_stdout(&format!("{:#}\n", json!({ "schema": 1, "passed": passed, "nodes": nodes })))?;
    } else {
        write_stdout(render_results(status, &results, style).text())?;
    }
    Ok(if passed { Exit::Success } else { Exit::Negative })
}

fn test_node(socket: &Path, node: &NodeView) -> Result<Result<Vec<GroupReadiness>, String>, CliError> {
    if !node.online {
        return Ok(Err("it is offline".to_owned()));
    }
    Ok(run_on_node(socket, &node.name, FileOperation::TestReadiness, TEST_TIMEOUT)?.and_then(|result| match result {
        FileResult::Readiness(groups) => Ok(groups),
        _ => Err("its response was not understood".to_owned()),
    }))
}

/// Marks the tests of the resources whose last start on the node has failed. A real start outranks any test.
fn add_failed_starts(status: &Status, node: &NodeView, result: &mut GroupReadiness) {
    for (fact, reason) in status.node_facts(&node.name) {
        let (resource, reason) = match fact {
            NodeFact::StartFailed(resource) => (resource, reason),
            NodeFact::Unrepaired(check) => (check, "it did not pass after a restart"),
            _ => continue,
        };
        for test in result.tests.iter_mut().filter(|test| test.subject == resource && test.result != TestResult::Failed)
        {
            test.result = TestResult::Failed;
            test.text = format!(
                "its last start here failed ({reason}); after the repair, run `hearth clear {}`",
                quote_argument(resource)
            );
        }
    }
}

fn render_results(status: &Status, results: &[NodeResults<'_>], style: &OutputStyle) -> Page {
    let mut page = Page::new(style);
    for (node, tested) in results {
        if let Err(reason) = tested {
            page.push_heading(&format!("{} was not tested: {reason}.", node.name));
        }
        for result in tested.iter().flatten() {
            let label =
                status.groups.iter().find(|group| group.id == result.group).map_or(&*result.group, GroupView::label);
            let last_run = result.last_ran_ms.map_or("no run is recorded there".to_owned(), |at_ms| {
                format!("last ran there {} ago", format_duration_ms(status.wall_ms.saturating_sub(at_ms)))
            });
            page.push_heading(&format!("{label} on {} ({last_run}):", node.name));
            for test in &result.tests {
                let (tone, verdict) = match test.result {
                    TestResult::Passed => (Tone::Good, "ok"),
                    TestResult::Failed => (Tone::Bad, "FAILED"),
                    TestResult::NotTested => (Tone::Dim, "not tested"),
                };
                page.push_styled(tone, &format!("  {verdict:12}"))
                    .push(&format!("{}: {}", test.subject, test.text))
                    .end_line();
            }
        }
    }
    if page.text().is_empty() {
        page.push_line(Tone::Dim, "Nothing was tested: no running group could move to another node.");
    }
    page
}
