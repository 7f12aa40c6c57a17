//! Detects sbd, which cannot run without Corosync, and lists the steps that replace it.

use crate::{ImportResult, ImportVerdict};
use hearth_crm::Definition;

/// Refuses a cluster that fences with sbd, and reports how to migrate it.
/// `property` returns the value of the first of the named cluster properties that is set.
pub(super) fn report_steps<'a>(
    mut fence_devices: impl Iterator<Item = &'a Definition>,
    property: impl Fn(&[&str]) -> Option<&'a str>,
    result: &mut ImportResult,
) {
    let is_sbd =
        |device: &&Definition| ["fence_sbd", "external/sbd"].iter().any(|name| device.tokens[2].ends_with(name));
    let device = fence_devices.find(is_sbd);
    let timeout = property(&["stonith-watchdog-timeout", "fencing-watchdog-timeout"]);
    let has_timeout = timeout.is_some_and(|timeout| timeout.contains(|ch| matches!(ch, '1'..='9')));

    if device.is_none() && !has_timeout {
        if property(&["have-watchdog"]).and_then(hearth_model::parse_boolean) == Some(true) {
            let text = "sbd stops with Corosync, so no watchdog will reset a node that hangs. After the migration, run \
                        `systemctl disable sbd` on all nodes and add `watchdog /dev/watchdog` to ha.cf";
            result.add_finding(ImportVerdict::Changed("sbd-watchdog"), text);
        }
        return;
    }

    let removal = device.map(|device| format!("the fence device `{}` and ", device.tokens[1])).unwrap_or_default();
    let mut steps = vec![
        format!("In Pacemaker, delete {removal}the property stonith-watchdog-timeout."),
        "If no other fence device remains, set stonith-enabled=false. Nodes are then not fenced until the last step."
            .to_owned(),
        "Migrate, or import again. Then run `systemctl disable sbd` on all nodes.".to_owned(),
    ];
    let mut lines = "`watchdog /dev/watchdog`";
    if device.is_some() {
        steps.push(
            "Run `hearth disk init --anyway DEVICE` on one node, with a disk from SBD_DEVICE in sbd's settings. This \
             erases sbd's header, so `sbd create` must precede an undo."
                .to_owned(),
        );
        lines = "`stonith disk DEVICE` and `watchdog /dev/watchdog`";
    }
    steps.push(format!(
        "Remove stonith-enabled=false from resources.crm and any `unfenced_takeover` from ha.cf. Add {lines} to ha.cf, \
         and run `hearth apply`."
    ));

    let text = "sbd is not used, because it needs Corosync. These steps replace it; see hearth-fencing(7):";
    result.add_finding(ImportVerdict::Impossible, text);
    for (number, step) in (1..).zip(steps) {
        result.add_finding(ImportVerdict::Impossible, format!("  {number}. {step}"));
    }
}
