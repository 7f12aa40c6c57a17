//! The timeouts that fence agents ask for in their meta-data.

use hearth_agents::fence;
use hearth_agents::manual::Manual;
use hearth_config::{ActionTimeouts, FenceKind, Fencing};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::Path;
use std::time::Duration;

/// How long an agent may take to print its meta-data.
const METADATA_TIMEOUT: Duration = Duration::from_secs(30);
/// The `power_timeout` of most programs of fence-agents, which the default fence timeout covers.
const USUAL_POWER_TIMEOUT: Duration = Duration::from_secs(20);
/// Time to log in to a device and send the command, which `power_timeout` does not include.
const LOGIN: Duration = Duration::from_secs(10);

/// Runs each fence agent once for its meta-data, and returns the value for [`Fencing::advised`]. Devices whose agents ask for
/// nothing are left out. Needs the tokio runtime.
pub(crate) async fn query(fencing: &Fencing) -> BTreeMap<String, ActionTimeouts> {
    let (mut manuals, mut advised) = (BTreeMap::<String, Option<Manual>>::new(), BTreeMap::new());
    for device in fencing.devices.iter().filter(|device| device.kind == FenceKind::Agent) {
        if let Entry::Vacant(entry) = manuals.entry(device.program.clone()) {
            // The check of the device reports meta-data that cannot be read.
            entry.insert(fence::manual(Path::new(&device.program), METADATA_TIMEOUT).await.ok());
        }
        let timeouts = manuals[&device.program].as_ref().map(|manual| advice(manual, &device.params));
        advised
            .extend(timeouts.filter(|timeouts| !timeouts.is_empty()).map(|timeouts| (device.name.clone(), timeouts)));
    }
    advised
}

/// Fills in [`Fencing::advised`] as the daemon does. Blocks while the agents run; no device is contacted.
pub fn read_fence_timeouts(fencing: &mut Fencing) {
    if let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() {
        fencing.advised = runtime.block_on(query(fencing));
    }
}

/// Returns what one agent asks for. The programs of fence-agents give their actions no `timeout`; they state a `power_timeout`.
fn advice(manual: &Manual, params: &[(String, String)]) -> ActionTimeouts {
    let parameter = |name| manual.duration_of(name, params).unwrap_or_default();
    let switching = parameter("power_timeout") + parameter("delay");
    let switching = (switching > USUAL_POWER_TIMEOUT).then(|| switching + LOGIN);
    // A reboot may be carried out as `off` and `on`.
    let off = manual.time_for("off").max(manual.time_for("reboot")).max(switching);
    let on = manual.time_for("on").max(switching);
    let all =
        [("off", off), ("on", on), ("status", manual.time_for("status")), ("monitor", manual.time_for("monitor"))];
    all.into_iter().filter_map(|(action, timeout)| Some((action.to_owned(), timeout?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn off_timeout(body: &str, params: &[(&str, &str)]) -> Option<u64> {
        let manual = Manual::read(&format!("<resource-agent>{body}</resource-agent>")).unwrap();
        let params: Vec<_> = params.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        advice(&manual, &params).get("off").map(Duration::as_secs)
    }

    /// Harm: a cloud agent is killed before its instance has stopped, again and again, and nothing fails over.
    #[test]
    fn an_agent_gets_the_time_that_its_meta_data_ask_for() {
        let power = |default: u32| {
            format!(
                "<parameters><parameter name='power_timeout'><content default='{default}'/></parameter></parameters>"
            )
        };
        assert_eq!(off_timeout("<actions><action name='reboot' timeout='2m'/></actions>", &[]), Some(120));
        assert_eq!(off_timeout("<actions><action name='start' timeout='2m'/></actions>", &[]), None);
        assert_eq!(off_timeout(&power(20), &[]), None);
        assert_eq!(off_timeout(&power(150), &[]), Some(160));
        assert_eq!(off_timeout(&power(150), &[("power-timeout", "70"), ("delay", "15")]), Some(95));
    }
}
