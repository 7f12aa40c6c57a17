//! Checks the controller's idle optimisation. A clone that is never idle handles the same input, and must have the same
//! outputs, deadline and state.

use hearth_controller::{Controller, Input, Output};
use hearth_recording::{checkpoint, state_as_json};
use hearth_types::Timestamp;

/// A clone of a controller that has handled an input with a full evaluation.
pub(crate) struct NeverIdleClone {
    controller: Controller,
    out: Vec<Output>,
}

impl NeverIdleClone {
    /// Clones the controller and lets the clone handle `input`. Returns `None` if the controller cannot be cloned.
    pub fn after_input(controller: &Controller, now: Timestamp, input: &Input) -> Option<NeverIdleClone> {
        let mut twin =
            controller.can_be_cloned().then(|| NeverIdleClone { controller: controller.clone(), out: Vec::new() })?;
        twin.controller.end_idle();
        twin.controller.force_full_evaluation();
        twin.controller.handle(now, input.clone(), &mut twin.out);
        Some(twin)
    }

    /// Describes the first difference between the real controller and its never-idle clone, if there is one.
    pub fn describe_difference(&self, controller: &Controller, out: &[Output]) -> Option<String> {
        let (outputs, deadline) = (format!("{out:?}"), controller.next_deadline());
        if outputs != format!("{:?}", self.out) {
            return Some(format!("outputs are {outputs}, but {:?} without idling", self.out));
        }
        if deadline != self.controller.next_deadline() {
            return Some(format!(
                "the deadline is {deadline:?}, but {:?} without idling",
                self.controller.next_deadline()
            ));
        }

        let (checkpoint, other) = (checkpoint(controller), checkpoint(&self.controller));
        if checkpoint == other {
            return None;
        }

        let (Ok(serde_json::Value::Object(fields)), Ok(other)) =
            (state_as_json(controller), state_as_json(&self.controller))
        else {
            return Some("only one of the two states can be serialised".to_owned());
        };
        let (name, value) = fields.iter().find(|(name, value)| other.get(name) != Some(value))?;
        Some(format!("field {name} is {value}, but {:?} without idling", other.get(name)))
    }
}
