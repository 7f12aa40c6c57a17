//! Whether fence devices would work: they are asked on a schedule (R-PAIR-4).

use crate::alerts::alert_alone;
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::effects::alert::{AlertKind, DeviceState};
use crate::effects::alert_queue::Alerts;
use crate::fencing::Fencing;
use crate::fencing::results::device_name;
use crate::{Output, Severity};
use hearth_config::FenceKind;
use hearth_types::{FenceId, FenceTask, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// Span between two checks of a device that works, as Heartbeat had it.
const CHECK_EVERY: Duration = Duration::from_secs(3600);
/// Span between two checks of a device that does not work.
const CHECK_AGAIN: Duration = Duration::from_secs(300);
/// Span between two checks of a shared disk, which is looked at all the time anyway.
const CHECK_DISK: Duration = Duration::from_secs(60);
/// A good answer is required within it (R-PAIR-4).
const CHECK_STALE: Duration = Duration::from_secs(86_400);

/// Whether a device would work.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Check {
    pub running: Option<FenceId>,
    pub due_at: Timestamp,
    pub last: Option<(Timestamp, Result<String, String>)>,
    pub good_at: Option<Timestamp>,
    /// Since when it has not answered well.
    bad_since: Option<Timestamp>,
    /// What people were told of it last; none: nothing, or that it works.
    told: Option<DeviceState>,
}

impl Check {
    /// What people are told of this answer: that it is a bad one, that none was good for a day, that it is good again.
    fn news(&mut self, now: Timestamp, result: &Result<String, String>) -> Option<DeviceState> {
        match result {
            Ok(_) => {
                self.bad_since = None;
                self.told.take().map(|_| DeviceState::Works)
            }
            Err(_) => {
                let since = *self.bad_since.get_or_insert(self.good_at.unwrap_or(now));
                let state = if now.since(since) < CHECK_STALE { DeviceState::Fails } else { DeviceState::Stale };
                (self.told.replace(state) != Some(state)).then_some(state)
            }
        }
    }
}

impl Fencing {
    /// Device positions whose check is wanted at once.
    pub(crate) fn hurry_checks(&mut self, now: Timestamp, devices: &BTreeSet<usize>) {
        for device in devices {
            self.checks.entry(*device).or_default().due_at = now;
        }
    }

    /// What a device last said when it was asked whether it works.
    pub(crate) fn last_check(&self, device: usize) -> Option<&Result<String, String>> {
        self.checks.get(&device)?.last.as_ref().map(|(_, result)| result)
    }

    /// Returns the value of [`hearth_forecast::CANNOT_FENCE`], if a device has failed its check on every level for some node.
    pub(crate) fn unfenceable_nodes(&self, cluster: &Cluster) -> Option<String> {
        let fails = |device: &usize| self.last_check(*device).is_some_and(Result::is_err);
        let first = self.checks.keys().find(|device| fails(device))?;
        let is_unfenceable = |node: &&NodeName| {
            let levels = cluster.fence_levels(node);
            !levels.is_empty() && levels.iter().all(|level| level.iter().any(fails))
        };
        let targets: Vec<&NodeName> = cluster.config().cluster.nodes.iter().filter(is_unfenceable).collect();
        let device = cluster.fence_levels(targets.first()?).concat().into_iter().find(fails).unwrap_or(*first);
        Some(hearth_forecast::cannot_fence_value(&targets, &device_name(cluster, device)))
    }

    /// Every device that this node can use is asked on a schedule whether it would work (R-PAIR-4).
    pub(super) fn order_checks(&mut self, cluster: &Cluster, now: Timestamp, out: &mut Vec<Output>) {
        for position in 0..cluster.devices().len() {
            let Some(device) = cluster.devices().get(position).cloned() else { return };
            let usable = device.is_usable_by(cluster.local());
            let Some(target) = device.targets.keys().find(|target| **target != *cluster.local() && usable).cloned()
            else {
                continue;
            };
            let check = self.checks.entry(position).or_insert_with(|| Check { due_at: now, ..Check::default() });
            if check.running.is_some() || now < check.due_at {
                continue;
            }
            let id = self.next_id();
            if let Some(check) = self.checks.get_mut(&position) {
                check.running = Some(id);
            }
            let timeout = cluster.config().cluster.fencing.time_for(&device, FenceTask::Check);
            let heard_at = cluster.heard_at(&target);
            out.push(Output::Fence {
                id,
                device: Box::new(device),
                node: target,
                task: FenceTask::Check,
                timeout,
                heard_at,
            });
        }
    }

    /// What is wrong with the devices, a sentence behind the one on what is not protected (R-PAIR-4).
    pub(crate) fn fence_trouble(&self, cluster: &Cluster, now: Timestamp) -> Option<String> {
        let mut troubles = Vec::new();
        for (position, check) in &self.checks {
            let Some(device) = cluster.devices().get(*position) else { continue };
            let hours = |at: Timestamp| now.since(at).as_secs() / 3600;
            let good = check.good_at.filter(|at| now.since(*at) < CHECK_STALE);
            let since = match check.good_at {
                Some(at) => format!("it last worked {} h ago", hours(at)),
                None => "it has not worked since hearthd started".to_owned(),
            };
            match &check.last {
                Some((_, Err(why))) => troubles.push(format!("{} does not work ({why}; {since})", device.name)),
                Some(_) if good.is_none() => troubles.push(format!("{}: {since}", device.name)),
                _ => {}
            }
        }
        let refusals = self.registering.refusals();
        troubles.extend(refusals.map(|(position, why)| {
            format!("{} could not register this node with the shared disks ({why})", device_name(cluster, position))
        }));
        (!troubles.is_empty()).then(|| format!("But fence devices are broken: {}.", troubles.join("; ")))
    }

    /// An order to say whether it works ended: true if it was one.
    pub(crate) fn take_checked(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        id: FenceId,
        result: &Result<String, String>,
    ) -> bool {
        let checked = self.checks.iter().find(|(_, check)| check.running == Some(id));
        let Some(position) = checked.map(|(position, _)| *position) else { return false };
        self.take_check(cluster, fx, now, position, result.clone());
        true
    }

    fn take_check(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        position: usize,
        result: Result<String, String>,
    ) {
        let Some(device) = cluster.devices().get(position) else { return };
        let (name, is_disk) = (device.name.clone(), device.kind == FenceKind::Disk);
        let Some(check) = self.checks.get_mut(&position) else { return };
        let worked = check.last.as_ref().map(|(_, last)| last.is_ok());
        check.running = None;
        check.due_at = now
            + match (is_disk, &result) {
                (true, _) => CHECK_DISK,
                (false, Ok(_)) => CHECK_EVERY,
                (false, Err(_)) => CHECK_AGAIN,
            };
        if result.is_ok() {
            check.good_at = Some(now);
        }
        check.last = Some((now, result.clone()));
        let news = check.news(now, &result);
        if let Some(state) = news {
            alert_device(&mut fx.alerts, cluster, now, &name, state, &result);
        }
        match (worked, result) {
            (Some(true), Ok(_)) | (Some(false), Err(_)) => {}
            (_, Ok(_)) => {
                let text = format!("The fence device {name} works.");
                fx.events.note(now, Severity::Info, "fence-device-works", name, text);
            }
            (_, Err(why)) => {
                let text = format!("The fence device {name} does NOT work: {why}.");
                fx.events.note(now, Severity::Error, "fence-device-fails", name, text);
            }
        }
        for rehearsal in &mut self.rehearsals {
            rehearsal.waits.remove(&position);
        }
    }
}

fn alert_device(
    alerts: &mut Alerts,
    cluster: &Cluster,
    now: Timestamp,
    device: &str,
    state: DeviceState,
    result: &Result<String, String>,
) {
    let said = result.as_ref().err().map(String::as_str).unwrap_or_default();
    let text = match state {
        DeviceState::Fails => format!("The fence device {device} does NOT work: {said}."),
        DeviceState::Stale => format!("The fence device {device} has not worked for a day: {said}."),
        DeviceState::Works => format!("The fence device {device} works again."),
    };
    let what = AlertKind::FenceDevice { device: device.to_owned(), state };
    alert_alone(alerts, cluster, now, what, &cluster.local().clone(), text);
}
