//! Adjusts the internal timeouts of fence-agents. With their defaults of 3 to 20 s, an agent would give up long before
//! the configured timeout.

use super::{FenceCommand, POWER_ON_TIMEOUT};
use std::time::Duration;

/// How long a device may still report a node as on after switching it off: the usual `power_timeout`.
pub(super) const POWER_OFF_TIMEOUT: Duration = Duration::from_secs(20);
/// The parameter that switches all inner timeouts off, including those that the operator has set.
const DISABLE_TIMEOUT_PARAM: &str = "disable_timeout";
const POWER_TIMEOUT_PARAM: &str = "power_timeout";
const CONNECTION_TIMEOUT_PARAMS: [&str; 2] = ["login_timeout", "shell_timeout"];
pub(super) const LEFT_OFF_MESSAGE: &str = "the device reports that the node is off; it has not come on again";

impl FenceCommand<'_> {
    /// Returns the parameters that let the agent use the whole timeout of this command. The operator's own values take precedence.
    pub(super) fn timeout_options(&self) -> Vec<(String, String)> {
        let Some(metadata) =
            self.device.metadata.as_ref().filter(|metadata| metadata.has_parameter(DISABLE_TIMEOUT_PARAM))
        else {
            return Vec::new();
        };
        let is_set = |name: &str| self.device.params.iter().any(|(given, _)| metadata.declared_spelling(given) == name);

        if is_set(DISABLE_TIMEOUT_PARAM) {
            Vec::new()
        } else if is_set(POWER_TIMEOUT_PARAM) || CONNECTION_TIMEOUT_PARAMS.into_iter().any(is_set) {
            // Use at least 1 s, because some agents treat 0 as an immediate timeout.
            let seconds = self.timeout.as_secs().max(1);
            let is_shorter =
                |name: &&str| metadata.duration_parameter(name, &[]).is_some_and(|default| default < self.timeout);
            let raised = CONNECTION_TIMEOUT_PARAMS.into_iter().filter(|name| !is_set(name)).filter(is_shorter);
            raised.map(|name| (name.to_owned(), seconds.to_string())).collect()
        } else {
            vec![(DISABLE_TIMEOUT_PARAM.to_owned(), "1".to_owned())]
        }
    }

    /// Returns the result of `reboot`. If the node stays powered off, aborts the reboot and returns `None`.
    pub(super) async fn abort_if_node_stays_off<T>(&self, reboot: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            result = reboot => Some(result),
            () = self.wait_until_stuck_off() => None,
        }
    }

    /// Returns once a reboot has left the node off for longer than the agent would wait by default, and otherwise never.
    ///
    /// Without its timeouts, an agent waits for ever for a broken node to come on, although that node is already fenced.
    async fn wait_until_stuck_off(&self) {
        let is_disabled =
            self.has_status_action() && self.timeout_options().iter().any(|(name, _)| name == DISABLE_TIMEOUT_PARAM);
        let Some(metadata) = self.device.metadata.as_ref().filter(|_| is_disabled) else {
            return std::future::pending().await;
        };

        let parameter = |name| metadata.duration_parameter(name, &self.device.params);
        tokio::time::sleep(
            parameter("delay").unwrap_or_default() + parameter(POWER_TIMEOUT_PARAM).unwrap_or(POWER_OFF_TIMEOUT),
        )
        .await;

        // A single status query may fall between the agent's `off` and its `on`, so two are required.
        let mut was_off = false;
        loop {
            let is_off = self.reports_off().await;
            if std::mem::replace(&mut was_off, is_off) && is_off {
                return;
            }
            tokio::time::sleep(POWER_ON_TIMEOUT).await;
        }
    }
}
