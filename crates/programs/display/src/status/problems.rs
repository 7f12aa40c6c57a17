//! The Waiting Addresses, Failed Resource Actions and Notes sections of the status.

use crate::clock;
use crate::page::{OutputStyle, Page, Tone};
use hearth_api::Status;

/// Writes the resources whose start is waiting, such as an address on which another host is responding (R-TAKE-6).
pub(super) fn write_waiting_addresses(page: &mut Page, status: &Status) {
    if status.waiting.is_empty() {
        return;
    }
    let mut services = status.resources.iter().filter(|resource| resource.gate.is_none());
    let has_service = services.any(|service| status.waiting.iter().any(|wait| wait.resource == service.id));
    page.push_heading(if has_service { "Waiting Resources:" } else { "Waiting Addresses:" });
    for wait in &status.waiting {
        page.push_line(Tone::Bad, &format!("  * {}: {}", wait.resource, wait.reason));
    }
}

/// Writes the failed operations with their counts, and the command that clears them.
pub(super) fn write_failures(page: &mut Page, status: &Status, style: &OutputStyle) {
    if status.failures.is_empty() {
        return;
    }

    page.push_heading("Failed Resource Actions:");
    for failure in &status.failures {
        let code = failure.code.map_or_else(|| "failed".to_owned(), |code| format!("returned {code}"));
        let at = clock::format_date(failure.wall_ms, &style.zone);
        let count = if failure.count > 1 { format!(", {} times so far", failure.count) } else { String::new() };
        let expiry = failure
            .expires_in_ms
            .map_or_else(String::new, |ms| format!(", expires in at most {} s", ms.div_ceil(1000)));
        let (resource, action, node) = (&failure.resource, &failure.action, &failure.node);
        page.push_line(Tone::Bad, &format!("  * {resource} {action} on {node} {code} at {at}{count}{expiry}"));
        for line in failure.message.lines().filter(|line| !line.trim().is_empty()) {
            page.push(&format!("      {line}")).end_line();
        }
    }
    page.push_line(Tone::Dim, "  Once the cause is fixed: hearth clear [RESOURCE]");
}

/// Writes the notes for the operator.
pub(super) fn write_notes(page: &mut Page, status: &Status) {
    if status.notes.is_empty() {
        return;
    }
    page.push_heading("Notes:");
    for note in &status.notes {
        page.push_line(Tone::Warn, &format!("  * {note}"));
    }
}
