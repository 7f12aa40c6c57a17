//! What a driver calls: a node takes inputs with their time, and gives outputs. What it decides stands in the parts.

use crate::admin::reload::objections;
use crate::admin::review::{Review, review};
use crate::agreement::message::PeerMessage;
use crate::idle::is_slight;
use crate::node::Node;
use crate::report::groups::groups_started;
use crate::report::view::View;
use crate::start::{Start, StartError, TimerKind, begin};
use crate::{Input, Output};
use hearth_cib::Record;
use hearth_config::Config;
use hearth_control::Status;
use hearth_types::{FenceTask, ResourceId, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

/// One node. It can be cloned where [`Controller::can_be_cloned`] says so.
#[derive(Clone)]
pub struct Controller {
    pub(crate) node: Box<Node>,
}

impl std::fmt::Debug for Controller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Controller")
            .field("local", self.node.cluster.local())
            .field("ledger", self.node.cluster.ledger())
            .finish()
    }
}

impl Controller {
    /// Makes a node. First outputs come from the first [`Controller::handle`].
    ///
    /// # Errors
    /// The state file cannot be read, or belongs to another node; nothing was changed.
    pub fn new(start: Start) -> Result<Controller, StartError> {
        Ok(Controller { node: Box::new(begin(start)?) })
    }

    /// Takes one input and appends what is to be done, in order.
    pub fn handle(&mut self, now: Timestamp, input: Input, out: &mut Vec<Output>) {
        std::mem::swap(&mut self.node.fx.out, out);
        self.node.handle(now, input);
        std::mem::swap(&mut self.node.fx.out, out);
    }

    /// Whether that input would be taken within a few tenths of a millisecond, whatever the number of resources.
    pub fn is_slight(&self, now: Timestamp, input: &Input) -> bool {
        let node = &self.node;
        node.idle.lasts(now) && is_slight(&node.cluster, now, input, node.due.1)
    }

    /// Why these files, good in themselves, would harm what runs if [`Input::Reconfigured`] came with them now: one line
    /// each for people, with the way out. Empty: they may come. Changes nothing.
    pub fn objections(&self, now: Timestamp, config: &Config) -> Vec<String> {
        objections(&self.node.lease, &self.node.cluster, now, config)
    }

    /// Compares `config` with the resources that the cluster runs. `lacking` lists its resources that could not start here.
    pub fn review(&self, config: &Config, lacking: &BTreeSet<ResourceId>) -> Review {
        review(&self.node.cluster, &self.node.dc, config, lacking)
    }

    /// Whether bytes that came over the channel of a peer are something that a peer says. Changes nothing.
    pub fn understands(bytes: &[u8]) -> bool {
        PeerMessage::read(bytes).is_some()
    }

    /// Ends a rest, if there is one: the next input is followed by a judgement of everything. What is decided, and when, must
    /// be the same without it; for a test that compares.
    pub fn rouse(&mut self) {
        self.node.idle.end();
    }

    /// When [`Input::Deadline`] is wanted next, and why.
    pub fn next_deadline(&self) -> Option<(Timestamp, TimerKind)> {
        Some(self.node.due)
    }

    /// The record as far as this node has applied it; none before its first epoch.
    pub fn record(&self) -> Option<&Record> {
        self.node.cluster.ledger().record()
    }

    /// Returns which addresses this node serves. Takes time in proportion to the number of resources, so a driver calls it
    /// only after an output for which [`crate::AddressDuties::may_change_with`] holds.
    pub fn address_duties(&self) -> crate::AddressDuties {
        self.node.resources.address_duties(&self.node.cluster)
    }

    /// Returns the present length of this node's lease. No [`Output::GateTick`] holds for longer.
    pub fn lease(&self) -> Duration {
        self.node.cluster.lease()
    }

    /// Returns true if a resource may be active on this node.
    pub fn holds_resources(&self) -> bool {
        self.node.resources.executor().holds_anything()
    }

    /// How often a heartbeat is due.
    pub fn keepalive(&self) -> Duration {
        self.node.cluster.config().cluster.timing.keepalive
    }

    /// When the next one is.
    pub fn next_beat_at(&self) -> Timestamp {
        self.node.cluster.next_keepalive_at()
    }

    /// Whether status says of every group that it is started.
    pub fn groups_started(&self) -> bool {
        groups_started(&self.node.resources, &self.node.cluster)
    }

    /// The state for people; wall times are left zero for the driver to fill in.
    pub fn status(&self, now: Timestamp) -> Status {
        self.node.view().status(now)
    }

    /// Returns the names of the resources and node checks in the cluster state, which may contain passwords. They can differ from
    /// those in this node's files.
    pub fn resource_names(&self) -> impl Iterator<Item = &str> {
        let record = self.node.cluster.ledger().record();
        let resources = record.into_iter().flat_map(|record| record.model.resources()).map(|(_, spec)| &spec.id);
        let orphans = record.into_iter().flat_map(|record| record.orphans.keys());
        let checks = self.node.cluster.graph().checks().values().flatten().map(|check| check.attribute.as_str());
        resources.chain(orphans).map(|id| id.as_str()).chain(checks)
    }

    /// Returns the configuration in this node's files.
    pub fn config(&self) -> &Config {
        self.node.cluster.config()
    }

    /// Says which resources those are: equal as long as their files are the same.
    pub fn resource_files(&self) -> (u64, Option<u64>) {
        (self.node.cluster.digest().1, self.node.cluster.ledger().record().map(|record| record.digest))
    }

    /// How many groups were looked at since the beginning, by whoever plans and by whoever acts: what decisions cost.
    pub fn looks(&self) -> u64 {
        self.node.resources.executor().looks() + self.node.dc.plans().looked
    }

    /// With the next input every group is looked at. What is decided, and when, must be the same without it; for a test that
    /// compares.
    pub fn look_at_all(&mut self) {
        self.node.dc.reset_plans();
        self.node.resources.executor_mut().rouse();
    }

    /// Whether an order is still right that was held back until a write was durable (R-LEDGER-3): to be asked behind
    /// [`crate::Input::Persisted`], before it is carried out. What a slow disk has delayed rests on what was known then.
    pub fn is_still_right(&self, order: &Output) -> bool {
        !self.node.cluster.was_held_up() || would_still(&self.node.view(), order)
    }

    /// Whether this node can be written down now: nothing waits to be written, said or planned, and the epoch had no more messages
    /// than are kept. A clone of it, which another thread may write down, can be as well.
    pub fn can_be_written_down(&self) -> bool {
        self.node.cluster.ledger().is_at_rest() && self.node.dc.can_be_taken_up(&self.node.cluster)
    }

    /// Whether a clone can be made, which does from there on exactly what this node does and shares nothing with it: always
    /// between two inputs, but for an epoch that had more messages than are kept. Where it says no, a clone panics.
    pub fn can_be_cloned(&self) -> bool {
        self.node.cluster.ledger().can_be_cloned()
    }
}

/// Whether an order that was held back for long would be given again now. Where addresses are concerned it was asked too
/// long ago whether anybody answers (R-TAKE-6); they are taken back, and taken anew.
fn would_still(view: &View<'_>, order: &Output) -> bool {
    match order {
        Output::StartOp(request) => {
            let was_asked = request.resource.address().is_some() && request.resource.wire_check;
            let rights = view.epoch.rights(view.cluster, view.lease, view.cluster.last_wake_at());
            !was_asked && rights.start && !rights.only_again
        }
        Output::Fence { node, task: FenceTask::Off | FenceTask::Reboot, .. } => {
            // One that is turned off because something there did not stop is heard all the time.
            let while_heard = view.fencing.fences().get(node).is_some_and(|wanted| wanted.run.is_some());
            while_heard || view.fencing.ordered().contains_key(node) || !view.cluster.members().is_alive(node)
        }
        _ => true,
    }
}
