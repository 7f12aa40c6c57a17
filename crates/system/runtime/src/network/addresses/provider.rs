//! Runs a provider's program whenever its [`ProviderClient`] has a call due.

use super::TaskContext;
use crate::os::clock;
use hearth_agents::provider::ProviderProgram;
use hearth_controller::{AddressReport, ProviderState};
use hearth_duties::provider::{ProviderCall, ProviderClient};

/// Makes the provider calls for one virtual IP until the future is dropped. Calls `on_assigned` whenever the provider
/// has moved the address to this node.
pub(super) async fn run_provider_client(mut context: TaskContext, mut client: ProviderClient, on_assigned: impl Fn()) {
    let provider = client.settings().provider.clone();
    let program = ProviderProgram { name: &provider.program, args: &provider.args, address: &provider.address };
    loop {
        for report in client.take_reports(clock::now()) {
            let has_arrived = matches!(report, AddressReport::Provider { state: ProviderState::Here, .. });
            context.report(report);
            if has_arrived {
                on_assigned();
            }
        }

        let duties_changed = async { context.duties.wait_for(|duties| client.is_affected_by(duties)).await.is_ok() };
        if tokio::time::timeout(client.due_at().since(clock::now()), duties_changed).await == Ok(false) {
            // The daemon is exiting.
            return;
        }

        let scripts = context.scripts();
        let call = client.next_call(&context.duties.borrow(), !context.lease.has_passed(), clock::now());
        match call {
            Some(ProviderCall::Where) => {
                let result = program.locate_address(&scripts, provider.where_timeout).await;
                client.on_query_result(result.map_err(|error| format!("{error:#}")), clock::now())
            }
            Some(ProviderCall::Take) => {
                let result = program.assign_address(&scripts, provider.take_timeout).await;
                client.on_request_result(result.map_err(|error| format!("{error:#}")), clock::now())
            }
            None => {}
        }
    }
}
