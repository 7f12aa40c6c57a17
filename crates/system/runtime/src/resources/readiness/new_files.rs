//! Tests the files that a copy has installed, and keeps a service from starting with them before they have passed.

use super::drivers::{HostFacts, is_service, members_to_test};
use super::{ReadinessTester, TestInputs, round};
use anyhow::{Result, bail};
use hearth_types::output::to_single_line;
use hearth_types::{GroupId, GroupSpec, Readiness, ReadinessError, ResourceSpec};
use std::time::Duration;

/// The longest time for which a start waits for the old files. A hanging file system must not prevent a failover.
const UNDO_TIMEOUT: Duration = Duration::from_secs(5);

/// The copy that is being installed.
#[derive(Default)]
pub(super) struct CopyState {
    group: Option<GroupId>,
    /// True if a service of the group is waiting to start.
    is_in_the_way: bool,
}

/// A guard that marks a copy as in progress until it is dropped.
pub(crate) struct CopyGuard<'a>(&'a ReadinessTester);

impl Drop for CopyGuard<'_> {
    fn drop(&mut self) {
        self.0.copy.send_replace(CopyState::default());
    }
}

impl ReadinessTester {
    pub(crate) fn begin_copy(&self, group: &GroupId) -> CopyGuard<'_> {
        self.copy.send_replace(CopyState { group: Some(group.clone()), is_in_the_way: false });
        CopyGuard(self)
    }

    /// Makes a copy of the files of a resource's group fail, if one is in progress, and waits until it has been undone.
    pub(crate) async fn interrupt_copy(&self, resource: &ResourceSpec) {
        let is_affected = |copy: &mut CopyState| {
            let has_resource =
                |id: &GroupId| self.config().resources.resource(&resource.id).is_some_and(|(group, _)| group.id == *id);
            let is_affected: bool = is_service(resource) && copy.group.as_ref().is_some_and(has_resource);
            copy.is_in_the_way |= is_affected;
            is_affected
        };
        if self.copy.send_if_modified(is_affected) {
            let _ =
                tokio::time::timeout(UNDO_TIMEOUT, self.copy.subscribe().wait_for(|copy| !copy.is_in_the_way)).await;
        }
    }

    /// Runs the tests of a group that its shared files can affect, also if it is running here.
    pub(crate) async fn test_new_files(&self, id: &GroupId) -> Result<()> {
        let (inputs, mut copy) = (self.inputs.borrow().clone(), self.copy.subscribe());
        tokio::select! {
            biased;
            _ = copy.wait_for(|copy| copy.is_in_the_way) => bail!("the group has begun to start there before the new files were tested"),
            result = run_tests(&inputs, id) => result,
        }
    }
}

async fn run_tests(TestInputs { config, scripts, remote_groups }: &TestInputs, id: &GroupId) -> Result<()> {
    let is_remote =
        |group: &GroupSpec| remote_groups.as_ref().is_none_or(|remote| remote.running.contains_key(&group.id));
    let host = HostFacts::read(config, is_remote);
    let context = host.context(scripts, false);
    let require = |result: Readiness| match result {
        Err(ReadinessError::Failed(reason)) => {
            bail!("a test fails with the new files: {}", to_single_line(&crate::secrets::mask_external(&reason)))
        }
        _ => Ok(()),
    };
    let members = config.resources.group(id).into_iter().flat_map(|group| members_to_test(config, group, context));
    for (spec, context) in members.filter(|(spec, _)| is_service(spec)) {
        require(context.test_resource(&spec).await.map(drop))?;
    }
    for token in round::own_tests(config, id) {
        require(context.test_service(&config.addressing.interface_names.local_check(token)).await)?;
    }
    Ok(())
}
