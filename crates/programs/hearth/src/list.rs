//! `hearth list`: one line for each group.

use crate::connection::RESPONSE_TIMEOUT;
use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use clap::Args;
use hearth_api::{AvailabilityView, GroupHealth, GroupView, RunState, Status};
use hearth_display::table::{self, Cell};
use hearth_display::{OutputStyle, Page, Tone, clock};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

#[derive(Debug, Args)]
pub(crate) struct ListOptions {
    /// Print the list as JSON
    #[arg(long, short)]
    json: bool,
}

/// The row of one group in the list.
struct GroupRow<'a> {
    group: &'a GroupView,
    state: &'a str,
    /// The time at which the group last started or stopped running, in milliseconds since 1970; `None` if it has never
    /// run, or if this node has not recorded the change.
    since_ms: Option<u64>,
}

pub(crate) fn run(socket: &Path, options: &ListOptions, style: &OutputStyle) -> Result<Exit, CliError> {
    let status = crate::status::fetch_status(socket, RESPONSE_TIMEOUT)?;
    let rows = group_rows(&status);
    if options.json {
        write_stdout(&format!("{:#}\n", rows.iter().map(GroupRow::to_json).collect::<Value>()))?;
        return Ok(Exit::Success);
    }

    let mut page = Page::new(style);
    let cells = rows.iter().map(|row| row.to_cells(status.wall_ms, style)).collect();
    table::draw_table(&mut page, ["GROUP", "NODE", "STATE", "SINCE", "BACKUP READY"], cells);
    write_stdout(page.text())?;

    // The table alone would not show that this node's view is out of date, or why the table is empty.
    if !status.nodes.iter().any(|node| node.local && node.online) {
        CliError::new(Exit::Success, status.summary).print("hearth");
    }
    Ok(Exit::Success)
}

/// Returns the groups, without the clone instances that are not needed.
fn group_rows(status: &Status) -> Vec<GroupRow<'_>> {
    let availability: BTreeMap<&str, &AvailabilityView> =
        status.availability.iter().map(|view| (view.group.as_str(), view)).collect();
    let groups_with = |state: RunState| -> BTreeSet<&str> {
        status
            .resources
            .iter()
            .filter(|resource| resource.state == state)
            .map(|resource| resource.group.as_str())
            .collect()
    };
    let (partly_running, unknown) = (groups_with(RunState::Started), groups_with(RunState::Unknown));
    let partly_stopped = groups_with(RunState::Stopped);

    let listed = status.groups.iter().filter(|group| group.health != Some(GroupHealth::Spare));
    let rows = listed.map(|group| {
        let state = match (&group.state, group.health) {
            (_, Some(GroupHealth::Unmanaged)) => "unmanaged",
            (_, Some(GroupHealth::Disabled)) => "disabled",
            (RunState::Started, Some(GroupHealth::Failed)) => "failed",
            (RunState::Started, _) if partly_stopped.contains(&*group.id) => "partial",
            (RunState::Started, _) => "running",
            (RunState::Blocked, _) if unknown.contains(&*group.id) => "unknown",
            (RunState::Failed | RunState::Stopped, _) if partly_running.contains(&*group.id) => "partial",
            (state, _) => state.as_str(),
        };

        let last_change_ms = |availability: &&AvailabilityView| match (
            availability.outages.first().map(|last| (last.from_ms, last.took_ms)),
            group.state == RunState::Started,
        ) {
            (None, true) => Some(availability.since_ms),
            (Some((from_ms, Some(took_ms))), true) => Some(from_ms + took_ms),
            (Some((from_ms, None)), false) => Some(from_ms),
            _ => None,
        };
        GroupRow { group, state, since_ms: availability.get(&*group.id).and_then(last_change_ms) }
    });
    rows.collect()
}

impl GroupRow<'_> {
    /// Returns the nodes that could take over, or `None` if that is unknown or does not apply.
    fn standbys(&self) -> Option<&[String]> {
        self.group.standbys.as_deref().filter(|_| self.group.state == RunState::Started)
    }

    /// Returns true if another node could run the group, but the configuration leaves the failover to an operator.
    fn needs_operator(&self) -> bool {
        self.group.unsurvivable_loss().is_some_and(|loss| loss.is_configured && loss.successor.is_some())
    }

    fn to_cells(&self, now_ms: u64, style: &OutputStyle) -> [Cell; 5] {
        let tone = match self.state {
            "running" => Tone::Good,
            "disabled" => Tone::Dim,
            "unmanaged" | "starting" | "stopping" => Tone::Warn,
            _ => Tone::Bad,
        };
        let since = self.since_ms.map(|ms| clock::format_time(ms, now_ms, &style.zone));
        let standby = match self.standbys() {
            None => ("-".to_owned(), None),
            Some([]) if self.needs_operator() => ("manual failover only".to_owned(), Some(Tone::Warn)),
            Some([]) => ("no".to_owned(), Some(Tone::Warn)),
            Some(nodes) if self.group.unsurvivable_loss().is_some() => {
                (format!("only {}; at risk if another node fails", nodes.join(", ")), Some(Tone::Warn))
            }
            Some(nodes) => (format!("yes ({})", nodes.join(", ")), None),
        };

        let or_dash = |text: Option<String>| (text.unwrap_or_else(|| "-".to_owned()), None);
        let state = (self.state.to_owned(), Some(tone));
        [(self.group.label().to_owned(), None), or_dash(self.group.node.clone()), state, or_dash(since), standby]
    }

    fn to_json(&self) -> Value {
        // JSON of `hearth list --json`: `[]`
        // * `state`: As in the table, which says `running` for a started group.
        // * `since_ms`: The start of that state, or null.
        // * `losses`: As in `hearth status`.
        // * `standby_ready`: True if a backup node could take over; null if that does not apply.
        json!({
            "group": self.group.id,
            "name": self.group.label(),
            "node": self.group.node,
            "state": self.state,
            "since_ms": self.since_ms,
            "standby_ready": self.standbys().map(|nodes| !nodes.is_empty()),
            "standbys": self.standbys().unwrap_or_default(),
            "losses": self.group.losses,
        })
    }
}
