//! Handles a call of a script that the previous daemon has left running (R-TAKE-4).

use super::record::record_path;
use super::{ScriptOperation, may_start_service};
use crate::cancel::Cancel;
use crate::process::Call;
use hearth_types::{OpAction, OpOutcome};
use std::path::PathBuf;
use std::time::Duration;

impl ScriptOperation<'_> {
    /// Lets a probe wait for a call of the previous daemon, and lets a stop end that call. Returns the outcome of a probe
    /// that has waited in vain.
    pub(super) async fn settle_earlier_call(&self, cancel: &Cancel) -> Option<OpOutcome> {
        match self.request.action {
            OpAction::Probe => Call::find_running(&self.call_path())?.wait(self.request.timeout, cancel).await,
            OpAction::Stop => {
                // A call that may start the service counts as one of its processes. The stop ends those after its script.
                let call = Call::find_running(&self.call_path()).filter(|call| !may_start_service(&call.action))?;
                call.leader.wait_or_terminate(Duration::ZERO).await;
                None
            }
            _ => None,
        }
    }

    /// Returns the file that notes the running call of the script. Calls of `status` are not noted.
    pub(super) fn call_path(&self) -> PathBuf {
        record_path(self.scripts, &self.request.resource.id).with_extension("call")
    }
}
