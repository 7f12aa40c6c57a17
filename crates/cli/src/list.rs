//! `hearth list`: one line for each group.

use crate::clock;
use crate::connection::PATIENCE;
use crate::page::{Look, Page, Tone, write_out};
use crate::table::{self, Cell};
use crate::trouble::{Exit, Trouble};
use clap::Args;
use hearth_control::{GroupHealth, GroupView, RunState, ServedView, Status};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

#[derive(Debug, Args)]
pub(crate) struct ListOptions {
    /// Print the list as JSON
    #[arg(long, short)]
    json: bool,
}

/// One group.
struct Row<'a> {
    group: &'a GroupView,
    state: &'a str,
    /// The time at which it last started or stopped running, in milliseconds since 1970; `None` if it has never run.
    since_ms: Option<u64>,
}

pub(crate) fn run(socket: &Path, options: &ListOptions, look: &Look) -> Result<Exit, Trouble> {
    let status = crate::status::fetch(socket, PATIENCE)?;
    let rows = rows(&status);
    if options.json {
        write_out(&format!("{:#}\n", rows.iter().map(Row::json).collect::<Value>()))?;
        return Ok(Exit::Done);
    }
    let mut page = Page::new(look);
    let cells = rows.iter().map(|row| row.cells(status.wall_ms, look)).collect();
    table::draw(&mut page, ["GROUP", "NODE", "STATE", "SINCE", "STANDBY READY"], cells);
    write_out(page.text())?;
    // The table alone would hide that this node's view is out of date, or why it is empty.
    if !status.nodes.iter().any(|node| node.local && node.online) {
        Trouble::new(Exit::Done, status.summary).print("hearth");
    }
    Ok(Exit::Done)
}

/// Returns the groups, without the clone instances that are not needed.
fn rows(status: &Status) -> Vec<Row<'_>> {
    let served: BTreeMap<&str, &ServedView> = status.served.iter().map(|it| (it.group.as_str(), it)).collect();
    let groups_with = |state: RunState| -> BTreeSet<&str> {
        status.resources.iter().filter(|it| it.state == state).map(|it| it.group.as_str()).collect()
    };
    let (partly_running, unknown) = (groups_with(RunState::Started), groups_with(RunState::Unknown));
    let shown = status.groups.iter().filter(|group| group.health != Some(GroupHealth::Spare));
    let rows = shown.map(|group| {
        let state = match (&group.state, group.health) {
            (_, Some(GroupHealth::Unmanaged)) => "unmanaged",
            (_, Some(GroupHealth::Disabled)) => "disabled",
            (RunState::Started, _) => "running",
            (RunState::Blocked, _) if unknown.contains(&*group.id) => "unknown",
            (RunState::Failed | RunState::Stopped, _) if partly_running.contains(&*group.id) => "partial",
            (state, _) => state.as_str(),
        };
        let since = |served: &&ServedView| {
            served.outages.first().map_or(served.since_ms, |last| last.from_ms + last.took_ms.unwrap_or(0))
        };
        Row { group, state, since_ms: served.get(&*group.id).map(since) }
    });
    rows.collect()
}

impl Row<'_> {
    /// Returns the nodes that could take over, or `None` if that is unknown or does not apply.
    fn standbys(&self) -> Option<&[String]> {
        self.group.standbys.as_deref().filter(|_| self.group.state == RunState::Started)
    }

    /// Returns true if another node could run the group, but the configuration leaves the failover to an operator.
    fn needs_operator(&self) -> bool {
        self.group.risk().is_some_and(|loss| loss.is_configured && loss.successor.is_some())
    }

    fn cells(&self, now_ms: u64, look: &Look) -> [Cell; 5] {
        let tone = match self.state {
            "running" => Tone::Good,
            "disabled" => Tone::Dim,
            "unmanaged" | "starting" | "stopping" => Tone::Warn,
            _ => Tone::Bad,
        };
        let since = self.since_ms.map(|ms| clock::moment(ms, now_ms, &look.zone));
        let standby = match self.standbys() {
            None => ("-".to_owned(), None),
            Some([]) if self.needs_operator() => ("manual failover only".to_owned(), Some(Tone::Warn)),
            Some([]) => ("no".to_owned(), Some(Tone::Warn)),
            Some(nodes) if self.group.risk().is_some() => {
                (format!("only {}; at risk if another node fails", nodes.join(", ")), Some(Tone::Warn))
            }
            Some(nodes) => (format!("yes ({})", nodes.join(", ")), None),
        };
        let or_dash = |text: Option<String>| (text.unwrap_or_else(|| "-".to_owned()), None);
        let state = (self.state.to_owned(), Some(tone));
        [(self.group.label().to_owned(), None), or_dash(self.group.node.clone()), state, or_dash(since), standby]
    }

    fn json(&self) -> Value {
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
