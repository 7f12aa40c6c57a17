//! What runs is asked here again and again whether it still does, and what does not run whether it does by now. The
//! core loop hears only of what is new: hundreds of resources at rest cost it nothing.

mod alarm;

use crate::messages::Post;
use alarm::Alarm;
use hearth_agents::cancel::{Cancel, CancelHandle};
use hearth_agents::runner::Agents;
use hearth_controller::Input;
use hearth_net::AddressAgent;
use hearth_types::{OpAction, OpId, OpOutcome, OpRequest, OpResult, ResourceId, ResourceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// For so long an answer stands in for the operation that it gave rise to. Nothing was done to the resource in between.
const FRESH: Duration = Duration::from_secs(1);

/// All rounds; clones are the same ones.
#[derive(Clone)]
pub(crate) struct Rounds(Arc<Shared>);

struct Shared {
    addresses: Arc<AddressAgent>,
    post: Post,
    began: Instant,
    all: Mutex<All>,
    sooner: Notify,
}

struct All {
    agents: Arc<Agents>,
    rounds: BTreeMap<ResourceId, Round>,
    due: BTreeSet<(Instant, ResourceId)>,
}

/// One resource.
struct Round {
    request: OpRequest,
    due: Instant,
    look: Option<(CancelHandle, JoinHandle<()>)>,
    found: Option<(Instant, OpResult)>,
}

/// What a round was at when another operation ended it.
#[derive(Default)]
pub(crate) struct Left(Option<Round>);

impl Left {
    /// Waits until nothing is done to the resource any more. The answer to `request`, if that is what the round has just
    /// found.
    pub(crate) async fn settled(self, request: &OpRequest) -> Option<OpResult> {
        let round = self.0?;
        if let Some((handle, look)) = round.look {
            handle.cancel();
            // It fails only where the look panicked, which ended it as well.
            let _ = look.await;
        }
        let (at, found) = round.found?;
        let same = round.request.action == request.action && round.request.resource == request.resource;
        (same && at.elapsed() < FRESH).then_some(OpResult { id: request.id, ..found })
    }
}

impl Rounds {
    /// Needs the tokio runtime.
    ///
    /// # Errors
    /// The kernel refuses a timer.
    pub(crate) fn start(agents: Arc<Agents>, addresses: Arc<AddressAgent>, post: Post) -> io::Result<Rounds> {
        let all = All { agents, rounds: BTreeMap::new(), due: BTreeSet::new() };
        let shared = Shared { addresses, post, began: Instant::now(), all: Mutex::new(all), sooner: Notify::new() };
        let rounds = Rounds(Arc::new(shared));
        tokio::spawn(rounds.clone().run(Alarm::new()?));
        Ok(rounds)
    }

    /// The agents of later looks.
    pub(crate) fn use_agents(&self, agents: Arc<Agents>) {
        self.all().agents = agents;
    }

    fn all(&self) -> MutexGuard<'_, All> {
        self.0.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// An operation on that resource is about to begin.
    pub(crate) fn end(&self, resource: &ResourceId) -> Left {
        let mut all = self.all();
        let round = all.rounds.remove(resource);
        if let Some(round) = &round {
            all.due.remove(&(round.due, resource.clone()));
        }
        Left(round)
    }

    /// What is watched since that operation is left alone from now on.
    pub(crate) fn cancel(&self, operation: OpId) {
        let found = self.all().rounds.iter().find(|(_, it)| it.request.id == operation).map(|(id, _)| id.clone());
        if let Some((handle, _)) = found.and_then(|id| self.end(&id).0?.look) {
            handle.cancel();
        }
    }

    /// That operation has ended so: whether it is asked from now on if it stays like this.
    pub(crate) fn begin(&self, done: &OpRequest, outcome: &OpOutcome) -> bool {
        let spec = &done.resource;
        let action = match (done.action, outcome) {
            _ if done.options.explicit_monitors => return false,
            (OpAction::Start | OpAction::Probe | OpAction::Monitor, OpOutcome::Ok) => OpAction::Monitor,
            (OpAction::Stop, OpOutcome::Ok) | (OpAction::Probe, OpOutcome::NotRunning) => OpAction::Probe,
            _ => return false,
        };
        let Some(period) = action.period(spec) else { return false };
        let due = self.first(spec, period);
        let timeout = spec.timeouts.monitor;
        let request = OpRequest { action, timeout, lifetime: None, not_after: None, ..done.clone() };
        let mut all = self.all();
        all.rounds.insert(spec.id.clone(), Round { request, due, look: None, found: None });
        self.plan(&mut all, due, &spec.id);
        true
    }

    /// Whoever waits for the next look, or for none at all, learns of an earlier one.
    fn plan(&self, all: &mut All, due: Instant, id: &ResourceId) {
        let is_first = all.due.first().is_none_or(|(at, _)| due < *at);
        all.due.insert((due, id.clone()));
        if is_first {
            self.0.sooner.notify_one();
        }
    }

    /// All addresses of one period at once, since one answer of the kernel is about all of them; the others spread over it,
    /// so that not all scripts run at once.
    fn first(&self, spec: &ResourceSpec, period: Duration) -> Instant {
        let now = Instant::now();
        if spec.address().is_some() {
            let over = (now - self.0.began).as_nanos() % period.as_nanos().max(1);
            return now + period - Duration::from_nanos(over as u64);
        }
        let share = BuildHasherDefault::<DefaultHasher>::default().hash_one(&spec.id) % 64;
        now + period / 2 + period / 128 * share as u32
    }

    async fn run(self, alarm: Alarm) {
        loop {
            let next = self.all().due.first().map(|(at, _)| *at);
            tokio::select! {
                () = self.0.sooner.notified() => {}
                () = alarm.wait(next.unwrap_or_else(Instant::now)), if next.is_some() => self.turn(),
            }
        }
    }

    /// Looks at everything that is due.
    fn turn(&self) {
        let (now, mut addresses) = (Instant::now(), Vec::new());
        let mut all = self.all();
        while let Some((_, id)) = all.due.first().filter(|(at, _)| *at <= now).cloned() {
            all.due.pop_first();
            let agents = all.agents.clone();
            let Some(round) = all.rounds.get_mut(&id) else { continue };
            if round.request.resource.address().is_some() {
                addresses.push(round.request.clone());
                continue;
            }
            let (handle, cancel) = Cancel::pair();
            let (rounds, request) = (self.clone(), round.request.clone());
            let look = tokio::spawn(async move {
                let result = agents.run(request, cancel).await;
                rounds.found(&id, result);
            });
            round.look = Some((handle, look));
        }
        drop(all);
        if !addresses.is_empty() {
            let asked: Vec<&OpRequest> = addresses.iter().collect();
            for (request, outcome) in addresses.iter().zip(self.0.addresses.look_at(&asked)) {
                let result = OpResult { id: request.id, outcome, took: now.elapsed(), remark: None };
                self.found(&request.resource.id, result);
            }
        }
    }

    /// Asks again later, or says that something is new.
    fn found(&self, id: &ResourceId, result: OpResult) {
        let mut all = self.all();
        // An answer to an earlier round says nothing of this one.
        let Some(round) = all.rounds.get_mut(id).filter(|round| round.request.id == result.id) else { return };
        round.look = None;
        let spec = &round.request.resource;
        let is_new = match round.request.action {
            OpAction::Monitor => result.outcome != OpOutcome::Ok,
            // That it was stopped has been confirmed: an agent that cannot say changes nothing.
            _ => result.outcome == OpOutcome::Ok,
        };
        if is_new {
            round.found = Some((Instant::now(), result));
            drop(all);
            return self.0.post.input(Input::ProcessEnded { resource: id.clone() });
        }
        let Some(period) = round.request.action.period(spec) else { return };
        let now = Instant::now();
        round.due = if spec.address().is_some() { self.first(spec, period) } else { now + period };
        let due = round.due;
        self.plan(&mut all, due, id);
    }
}

#[cfg(test)]
mod tests;
