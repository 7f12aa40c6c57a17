//! Tests the adoption of resources whose agents have no usable status.

use crate::fixture::*;
use hearth_executor::{ExecutorInput, LocalState, NodeContext};
use hearth_types::OpOutcome;

/// Harm: a migration starts a script again whose service is running, and restarts the members that follow it.
#[test]
fn resource_without_a_status_is_adopted_where_its_group_is_running() {
    for (is_adopting, is_owner, order) in [
        (true, true, ["job", "web"]),
        (true, true, ["web", "job"]),
        (true, false, ["job", "web"]),
        (false, true, ["job", "web"]),
    ] {
        let mut fixture = ExecutorFixture::new(&["job web"]);
        fixture.handle(ExecutorInput::Context(NodeContext { is_adopting, ..NodeContext::default() }));
        fixture.set_permissions(ALL_PERMISSIONS);
        fixture.sync_state();
        for id in order {
            fixture.remark = (id == "job").then(|| "no status".to_owned());
            fixture.finish_op(&format!("probe {id}"), (id == "web" && is_owner).then_some(OpOutcome::Ok));
        }

        let is_presumed = fixture.running_ops.iter().any(|op| op.options.presumes_running);
        assert_eq!(is_presumed, is_adopting && is_owner, "{order:?}");
        if is_presumed {
            assert!(!fixture.executor.are_probes_reported());
            fixture.finish_op("probe job", Some(OpOutcome::Ok));
            assert_eq!(fixture.executor.local_state(&"job".into()), LocalState::Started);
            assert_eq!(fixture.pending_ops(), Vec::<String>::new());
        }
    }
}
