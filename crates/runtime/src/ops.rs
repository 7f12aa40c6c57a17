//! Operations: runs agents on the main thread's runtime and reports how they ended.

pub(crate) mod tools;

use crate::fences::Joining;
use crate::messages::Post;
use crate::rounds::{Left, Rounds};
use hearth_agents::cancel::{Cancel, CancelHandle};
use hearth_agents::runner::Agents;
use hearth_controller::Input;
use hearth_net::AddressAgent;
use hearth_types::{OpAction, OpId, OpRequest};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// What runs now.
pub(crate) struct Ops {
    agents: Arc<Agents>,
    post: Post,
    running: Arc<Mutex<BTreeMap<OpId, CancelHandle>>>,
    joining: Joining,
    rounds: Rounds,
}

impl Ops {
    /// Needs the tokio runtime.
    pub(crate) fn new((agents, addresses): (Agents, Arc<AddressAgent>), post: Post) -> std::io::Result<Ops> {
        let agents = Arc::new(agents);
        let rounds = Rounds::start(agents.clone(), addresses, post.clone())?;
        Ok(Ops { agents, post, running: Arc::default(), joining: Joining::default(), rounds })
    }

    /// What is not started before this machine was let in to its disks.
    pub(crate) fn joining(&self) -> &Joining {
        &self.joining
    }

    /// What starts from now on uses these; what runs ends with those that it began with.
    pub(crate) fn use_agents(&mut self, (agents, _): (Agents, Arc<AddressAgent>)) {
        self.agents = Arc::new(agents.with_watches_of(&self.agents));
        self.rounds.use_agents(self.agents.clone());
    }

    /// Starts one; its end is reported, whatever happens. Needs the tokio runtime.
    pub(crate) fn start(&self, request: OpRequest) {
        let (handle, mut cancel) = Cancel::pair();
        let id = request.id;
        self.running.lock().unwrap_or_else(PoisonError::into_inner).insert(id, handle);
        let (agents, post, running) = (self.agents.clone(), self.post.clone(), self.running.clone());
        let waits = request.action == OpAction::Start && request.resource.address().is_none();
        let (joining, rounds) = (self.joining.clone(), self.rounds.clone());
        // What a resource hears of others ends no look at itself.
        let left = match request.action {
            OpAction::Notify => Left::default(),
            _ => rounds.end(&request.resource.id),
        };
        tokio::spawn(async move {
            let found = left.settled(&request).await;
            if waits {
                tokio::select! {
                    () = joining.over() => {}
                    _ = cancel.cancelled() => {}
                }
            }
            let result = match found {
                Some(found) => found,
                None => agents.run(request.clone(), cancel).await,
            };
            running.lock().unwrap_or_else(PoisonError::into_inner).remove(&id);
            if rounds.begin(&request, &result.outcome) {
                post.input(Input::Watched { resource: request.resource.id.clone() });
            }
            post.input(Input::OpFinished(result));
        });
    }

    /// Takes one back; unknown means that its end is on its way. What is watched since it is watched no more.
    pub(crate) fn cancel(&self, id: OpId) {
        if let Some(handle) = self.running.lock().unwrap_or_else(PoisonError::into_inner).get(&id) {
            handle.cancel();
        }
        self.rounds.cancel(id);
    }
}
