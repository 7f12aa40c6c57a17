//! A standby that is really fenced: how long its device takes, whether the cluster goes on, and whether the node comes home.

use super::{Drill, Outcome, SETTLE};
use crate::connection::PATIENCE;
use crate::page::clean;
use crate::status::fetch;
use crate::trouble::{Exit, Trouble};
use hearth_control::{FenceView, Health, NodeView, Request, Status};
use std::time::{Duration, Instant};

/// Large machines count their memory for a quarter of an hour before they boot.
const BOOT: Duration = Duration::from_secs(1800);
const STEP: Duration = Duration::from_millis(20);

/// A node that runs nothing.
#[derive(Debug)]
pub(super) struct Standby(String);

impl Standby {
    /// The node of that name, if nothing is lost with it at this moment.
    pub(super) fn of(status: &Status, name: &str) -> Result<Standby, Trouble> {
        let refused = |text: String| Trouble::new(Exit::Error, text);
        let Some(node) = status.nodes.iter().find(|node| node.name.eq_ignore_ascii_case(name)) else {
            let names: Vec<&str> = status.nodes.iter().map(|node| node.name.as_str()).collect();
            let text = format!("unknown node {}; the nodes are: {}", clean(name), names.join(", "));
            return Err(Trouble::new(Exit::Usage, text));
        };
        let name = &node.name;
        if node.local {
            return Err(refused(format!("{name} is the local node")).help("run the same command on another node"));
        }
        let has_device = status
            .fencing
            .as_ref()
            .is_some_and(|fencing| fencing.devices.iter().any(|device| device.usable && device.nodes.contains(name)));
        if !has_device {
            return Err(refused(format!("this node has no fence device for {name}"))
                .help("`hearth check` shows which device fences which node"));
        }
        let runs = status.resources.iter().filter(|resource| resource.may_be_active.contains(name));
        let runs: Vec<String> = runs.map(|resource| clean(&resource.id).into_owned()).collect();
        if !runs.is_empty() {
            let text = format!("{name} is running {}, and a drill only fences an idle node", runs.join(", "));
            return Err(refused(text).help(format!("move its groups away first: hearth move --from {name}")));
        }
        if !status.maintenance.is_empty() {
            return Err(refused("maintenance mode is on".to_owned()).help("turn it off with `hearth maintenance off`"));
        }
        Ok(Standby(name.clone()))
    }

    /// For the question before it begins.
    pub(super) fn foretold(&self) -> String {
        format!(
            " Finally, {0} will be fenced (switched off and on). Until it has booted, it is not available as a standby.",
            self.0
        )
    }
}

impl Drill<'_> {
    /// Fences it, and waits until it is a member again.
    pub(super) fn fence(&self, standby: &Standby, is_well: bool) -> Outcome {
        let (name, mut figures) = (&standby.0, Vec::new());
        let outcome = self.step("fenced", &format!("{name} fenced"), || {
            self.is_in_time()?;
            if !is_well {
                return Err("skipped because an earlier step failed".to_owned());
            }
            let before = self.status()?;
            if before.health != Health::Ok {
                return Err(format!("skipped: {}", before.summary));
            }
            Standby::of(&before, name).map_err(|trouble| format!("skipped: {}", trouble.text))?;
            let begin = Instant::now();
            self.order(&Request::FenceIdle { node: name.clone() })?;
            let done = newest(&self.status()?, name);
            figures.extend(done.as_ref().map(|fence| ("device_ms", fence.took_ms)));
            let is_away = |node: &NodeView| !node.online;
            self.until(name, SETTLE, is_away).map_err(|why| {
                why.unwrap_or_else(|| {
                    format!(
                        "{name} kept sending heartbeats, so its fence device probably switches \
                    another machine"
                    )
                })
            })?;
            if done.is_some_and(|fence| fence.task == "off" && fence.level.len() < 2) {
                let text = format!(
                    "{name} stays off because its fence device has `action=off`. Switch it on; the \
                    drill is waiting for it"
                );
                Trouble::new(Exit::Done, text).print("hearth");
            }
            self.until(name, BOOT, |node| node.online).map_err(|why| {
                why.unwrap_or_else(|| format!("{name} has not rejoined after {} min", BOOT.as_secs() / 60))
            })?;
            figures.push(("back_ms", begin.elapsed().as_millis() as u64));
            self.heals()?;
            let places = |status: &Status| status.groups.iter().map(|group| group.node.clone()).collect::<Vec<_>>();
            if places(&self.status()?) == places(&before) { Ok(()) } else { Err("groups have moved".to_owned()) }
        });
        Outcome { figures, ..outcome }
    }

    fn status(&self) -> Result<Status, String> {
        fetch(self.socket, PATIENCE).map_err(|trouble| trouble.text)
    }

    /// Waits until that holds for the node; if not so, says why that was given up, or nothing if the time is over.
    fn until(&self, name: &str, limit: Duration, holds: impl Fn(&NodeView) -> bool) -> Result<(), Option<String>> {
        let begin = Instant::now();
        loop {
            let status = self.status().map_err(Some)?;
            if status.nodes.iter().any(|node| node.name == *name && holds(node)) {
                return Ok(());
            }
            if self.interrupt.is_asked() {
                return Err(Some(format!("interrupted before {name} was back")));
            }
            if begin.elapsed() > limit {
                return Err(None);
            }
            std::thread::sleep(STEP);
        }
    }
}

/// The word of a device that the node is off, or was.
fn newest(status: &Status, name: &str) -> Option<FenceView> {
    let fencing = status.fencing.as_ref()?;
    fencing.history.iter().find(|fence| fence.node == name && fence.fenced).cloned()
}
