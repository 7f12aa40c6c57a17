//! Remembers results that the forecasts for one configuration share. `hearth check` examines the loss of each node several times.

use alloc::collections::BTreeMap;
use alloc::rc::Rc;
use alloc::vec::Vec;
use core::cell::{OnceCell, RefCell};
use hearth_cib::ClusterState;
use hearth_model::CompiledModel;
use hearth_scheduler::{Destination, DestinationSearch, LiveView};
use hearth_types::{GroupId, GroupSpec, NodeName};

/// The results for one set of resources and constraints.
#[derive(Default)]
pub(crate) struct ModelCache {
    search: DestinationSearch,
    searches: RefCell<Vec<FinishedSearch>>,
    /// The model without bans and other temporary choices.
    pub(crate) lasting_model: OnceCell<CompiledModel>,
    /// For each node, the number of members of each group that the lasting model runs without that node.
    pub(crate) lasting_members: RefCell<BTreeMap<NodeName, Vec<usize>>>,
}

struct FinishedSearch {
    inputs: (LiveView, ClusterState),
    /// Each call of `is_held`, with its result.
    holds: Vec<(GroupId, NodeName, bool)>,
    destinations: Rc<[Destination]>,
}

impl ModelCache {
    /// Returns the result of [`hearth_scheduler::destinations`].
    pub(crate) fn destinations(
        &self,
        state: &ClusterState,
        view: &LiveView,
        is_held: impl Fn(&GroupSpec, &NodeName) -> bool,
    ) -> Rc<[Destination]> {
        let is_unchanged = |(id, node, was_held): &(GroupId, NodeName, bool)| {
            state.model.group(id).is_some_and(|group| is_held(group, node) == *was_held)
        };
        let is_same =
            |it: &&FinishedSearch| (&it.inputs.0, &it.inputs.1) == (view, state) && it.holds.iter().all(is_unchanged);
        if let Some(search) = self.searches.borrow().iter().find(is_same) {
            return search.destinations.clone();
        }

        let holds = RefCell::new(Vec::new());
        let record_hold = |group: &GroupSpec, node: &NodeName| {
            let result = is_held(group, node);
            holds.borrow_mut().push((group.id.clone(), node.clone(), result));
            result
        };
        let destinations: Rc<[Destination]> = self.search.run(state, view, record_hold).into();
        let (inputs, holds) = ((view.clone(), state.clone()), holds.take());
        self.searches.borrow_mut().push(FinishedSearch { inputs, holds, destinations: destinations.clone() });
        destinations
    }
}
