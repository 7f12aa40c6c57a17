//! The steps of a drill that move the group away and back.

use super::{Drill, SETTLE_TIMEOUT, StepOutcome, send_command};
use crate::connection::RESPONSE_TIMEOUT;
use crate::status::fetch_status;
use hearth_api::{GroupSelector, Request, RunState};
use hearth_types::resource::check::CHECK_KEYWORD;
use std::fmt;
use std::sync::mpsc;
use std::time::{Duration, Instant};

const STATUS_INTERVAL: Duration = Duration::from_millis(200);

/// The error of a move whose check has not passed within the allowed time. It holds the name of the new node.
#[derive(Debug)]
pub(super) struct CheckFails(String);

impl fmt::Display for CheckFails {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "its check does not pass on {}", self.0)
    }
}

impl std::error::Error for CheckFails {}

impl Drill<'_> {
    /// Moves the group away from its node, and then back.
    pub(super) fn move_away_and_back(&self) -> Vec<StepOutcome> {
        let selector = || GroupSelector::Groups(vec![self.group.id.clone()]);
        let is_local = self.group.node.as_deref() == Some(self.local_node);
        let away = match is_local {
            true => Request::Standby { which: selector(), wait: true },
            false => Request::Takeover { which: selector(), wait: true },
        };
        let away = Request::AsDrill { order: Box::new(away) };
        self.move_back_after(self.run_step("move", "moved to another node", || self.move_away(away)), "moved back")
    }

    /// Sends the move, and waits for its end. Gives up if only checks keep it from ending, because they would keep the clients
    /// waiting for their whole start timeout.
    fn move_away(&self, request: Request) -> anyhow::Result<()> {
        let ((sender, result), socket) = (mpsc::channel(), self.socket.to_owned());
        std::thread::spawn(move || drop(sender.send(send_command(&socket, &request))));
        let mut waiting_since = None;
        loop {
            match result.recv_timeout(STATUS_INTERVAL) {
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                result => return result?,
            }
            let node = self.node_awaiting_checks();
            waiting_since = node.as_ref().map(|_| waiting_since.unwrap_or_else(Instant::now));
            if let Some(node) =
                node.filter(|_| waiting_since.is_some_and(|since| since.elapsed() >= self.recovery_wait()))
            {
                return Err(CheckFails(node).into());
            }
        }
    }

    /// Returns the node to which the group has moved, if the first member that has not started there is a check.
    fn node_awaiting_checks(&self) -> Option<String> {
        let status = fetch_status(self.socket, RESPONSE_TIMEOUT).ok()?;
        let group = status.groups.iter().find(|group| group.id == self.group.id && group.node != self.group.node)?;
        let mut waiting =
            status.group_members(group).filter(|member| member.state != RunState::Started && !member.disabled);
        let is_check = waiting.next()?.agent.rsplit(':').next() == Some(CHECK_KEYWORD);
        group.node.clone().filter(|_| is_check)
    }

    /// Moves the group back if a step has moved it away. Returns the outcome of that step, followed by that of the move
    /// back.
    pub(super) fn move_back_after(&self, outcome: StepOutcome, text: &str) -> Vec<StepOutcome> {
        // Move the group back only if it has moved. Name the original node explicitly, because a cluster of more than
        // two nodes could choose another one.
        let has_moved = self.current_owner() != self.group.node;
        let to = self.group.node.clone();
        let back = Request::Move { name: Some(self.group.id.clone()), from: None, to, wait: true };
        // The daemon cancels a drill's move request once the group is back. If an operator had moved the group before
        // the drill, send an ordinary move instead, so that it stays in effect.
        let back =
            if self.group.requested_nodes.is_empty() { Request::AsDrill { order: Box::new(back) } } else { back };

        if !has_moved {
            // Cancels a move that is still waiting. If that fails, the step has already reported the reason.
            let _ = self.send_command(&back);
        }

        let back = has_moved.then(|| self.run_step("back", text, || self.retry_move_back(&back)));
        let mut outcomes: Vec<StepOutcome> = std::iter::once(outcome).chain(back).collect();
        if let (Some(last), false) = (outcomes.last_mut(), self.current_owner() == self.group.node) {
            last.failure_reason.get_or_insert(format!("{} did not return to its original node", self.group.label()));
        }
        outcomes
    }

    /// Repeats the move until the original node accepts the group. A node that has recently reached fewer ping nodes
    /// than its peers is refused for a while.
    fn retry_move_back(&self, back: &Request) -> anyhow::Result<()> {
        let started = Instant::now();
        loop {
            let result = self.send_command(back);
            if result.is_ok() || started.elapsed() > SETTLE_TIMEOUT {
                return result;
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    }
}
