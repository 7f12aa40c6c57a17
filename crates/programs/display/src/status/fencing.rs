//! The Fence Devices and Fence History sections of the status.

use super::StatusFilter;
use crate::clock;
use crate::page::{Page, Tone};
use hearth_api::{FenceDeviceView, Status};

/// The number of fencing operations that are shown. `hearth status --json` lists all of them.
const MAX_FENCE_HISTORY_SHOWN: usize = 5;

/// Writes the fencing sections of the status: the result of each device's last check, the operations in progress, and
/// the results of recent operations.
pub(super) fn write_section(page: &mut Page, status: &Status, filter: StatusFilter) {
    let Some(fencing) = &status.fencing else { return };
    let is_shown =
        |device: &&FenceDeviceView| device.usable && (filter == StatusFilter::All || device.works == Some(false));
    let devices: Vec<&FenceDeviceView> = fencing.devices.iter().filter(is_shown).collect();
    if !devices.is_empty() {
        page.push_heading(&format!("Fence Devices (from {}):", status.local));
    }
    for device in devices {
        page.push(&format!("  * {} ({}): ", device.name, device.nodes.join(", ")));
        let ago =
            device.checked_ms.map(|ms| format!(", checked {} ago", clock::format_duration_ms(ms))).unwrap_or_default();
        let response = device.last_response.as_deref().unwrap_or("");
        match device.works {
            Some(true) => page.push_line(Tone::Good, &format!("works{ago}")),
            Some(false) => {
                let last_worked =
                    device.good_ms.map(|ms| format!("; it last worked {} ago", clock::format_duration_ms(ms)));
                page.push_line(
                    Tone::Bad,
                    &format!("DOES NOT WORK{ago}: {response}{}", last_worked.unwrap_or_default()),
                );
            }
            None => page.push_line(Tone::Warn, "not checked yet"),
        }
    }

    for text in &fencing.in_progress {
        page.push_line(Tone::Warn, &format!("  * {text}"));
    }

    if fencing.history.is_empty() || filter == StatusFilter::Failed {
        return;
    }
    page.push_heading("Fence History:");
    for operation in fencing.history.iter().take(MAX_FENCE_HISTORY_SHOWN) {
        let is_power_on = operation.task == "on";
        let (tone, outcome) = match operation.done {
            true if is_power_on => (Tone::Good, "switched on again"),
            // The fencing level has several devices, and not all of them have acted yet, so the node may still be
            // running.
            true if !operation.fenced && operation.level.len() > 1 => {
                (Tone::Warn, "one of several power supplies switched off")
            }
            true if !operation.fenced => (Tone::Warn, "not known to be off"),
            true => (Tone::Good, "fenced"),
            false if is_power_on => (Tone::Bad, "NOT SWITCHED ON AGAIN"),
            false => (Tone::Bad, "NOT FENCED"),
        };

        let (took, ago) = (clock::format_duration_ms(operation.took_ms), clock::format_duration_ms(operation.ago_ms));
        let level =
            if operation.level.len() > 1 { format!(" (one of {})", operation.level.join(", ")) } else { String::new() };
        let (node, device, response) = (&operation.node, &operation.device, &operation.response);
        page.push_line(
            tone,
            &format!("  * {node}: {outcome}, {ago} ago; device {device}{level} took {took}; result: {response}"),
        );
    }
}
