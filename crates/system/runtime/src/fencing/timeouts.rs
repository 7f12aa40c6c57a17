//! Reads the timeouts that fence agents recommend in their metadata.

use hearth_agents::fence;
use hearth_agents::metadata::AgentMetadata;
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
const LOGIN_TIME: Duration = Duration::from_secs(10);

/// Runs each fence agent once for its metadata, and returns the recommended timeouts by device, for
/// [`Fencing::recommended_timeouts`]. Devices whose agents recommend none are omitted. Needs the tokio runtime.
pub(crate) async fn query_advised_timeouts(fencing: &Fencing) -> BTreeMap<String, ActionTimeouts> {
    let (mut metadata_by_program, mut advised) = (BTreeMap::<String, Option<AgentMetadata>>::new(), BTreeMap::new());
    for device in fencing.devices.iter().filter(|device| device.kind == FenceKind::Agent) {
        if let Entry::Vacant(entry) = metadata_by_program.entry(device.program.clone()) {
            // Ignore an error here, because the routine check of the device reports unreadable metadata.
            entry.insert(fence::query_metadata(Path::new(&device.program), METADATA_TIMEOUT).await.ok());
        }
        let timeouts =
            metadata_by_program[&device.program].as_ref().map(|metadata| advised_timeouts(metadata, &device.params));
        advised
            .extend(timeouts.filter(|timeouts| !timeouts.is_empty()).map(|timeouts| (device.name.clone(), timeouts)));
    }
    advised
}

/// Fills in [`Fencing::recommended_timeouts`] as the daemon does. Blocks while the agents run; no device is contacted.
pub fn read_fence_timeouts(fencing: &mut Fencing) {
    if let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() {
        fencing.recommended_timeouts = runtime.block_on(query_advised_timeouts(fencing));
    }
}

/// Returns the timeouts that one agent recommends. The programs of fence-agents declare a `power_timeout` instead of a
/// `timeout` for each action.
fn advised_timeouts(metadata: &AgentMetadata, params: &[(String, String)]) -> ActionTimeouts {
    let parameter = |name| metadata.duration_parameter(name, params).unwrap_or_default();
    let switch_time = parameter("power_timeout") + parameter("delay");
    let switch_time = (switch_time > USUAL_POWER_TIMEOUT).then(|| switch_time + LOGIN_TIME);

    // A reboot may be carried out as `off` and `on`.
    let off = metadata.timeout_for("off").max(metadata.timeout_for("reboot")).max(switch_time);
    let on = metadata.timeout_for("on").max(switch_time);

    let timeouts = [
        ("off", off),
        ("on", on),
        ("status", metadata.timeout_for("status")),
        ("monitor", metadata.timeout_for("monitor")),
    ];
    timeouts.into_iter().filter_map(|(action, timeout)| Some((action.to_owned(), timeout?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn off_timeout(body: &str, params: &[(&str, &str)]) -> Option<u64> {
        let metadata = AgentMetadata::parse(&format!("<resource-agent>{body}</resource-agent>")).unwrap();
        let params: Vec<_> = params.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        advised_timeouts(&metadata, &params).get("off").map(Duration::as_secs)
    }

    /// Harm: a cloud agent is killed before its instance has stopped, again and again, and nothing fails over.
    #[test]
    fn agent_gets_the_timeout_that_its_metadata_recommends() {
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
