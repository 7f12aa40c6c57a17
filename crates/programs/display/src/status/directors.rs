//! The Virtual Servers section of the status, for the virtual servers that the responding node owns.
//!
//! Directors run as separate processes, so the command that shows the status queries them itself.

use super::StatusFilter;
use crate::page::{Page, Tone};
use hearth_api::{BalanceView, Health, RealServerState, RealServerView, Status, VirtualServerView};
use hearth_runtime::director::listing::describe_state;
use std::path::Path;

/// Returns the daemon's runtime directory, which also holds the directory of the directors' sockets.
pub fn run_dir(socket: &Path) -> &Path {
    socket.parent().unwrap_or(Path::new("/run/hearth"))
}

/// Adds the state of the local directors (load balancers) to `status`. Their worst fault is added to the summary,
/// unless the cluster already has a problem that is at least as severe.
pub fn add_to_status(status: &mut Status, directors: Vec<BalanceView>) {
    status.directors = directors.into_iter().filter(|director| director.is_owner).collect();
    // The directors' events are shown in the timeline instead.
    status.directors.iter_mut().for_each(|director| director.events.clear());

    let mut faults: Vec<(bool, String)> = virtual_servers(status).filter_map(find_fault).collect();
    // Report the worst fault. The sort is stable, so the first of equally bad faults wins.
    faults.sort_by_key(|(is_down, _)| !is_down);
    let Some((is_down, text)) = faults.into_iter().next() else { return };

    let health = if is_down { Health::Failed } else { Health::Degraded };
    let is_worse = status.is_free_of_faults() || (is_down && status.health == Health::Degraded);
    if is_worse {
        // If clients are still being served, keep the existing summary first and append the fault.
        status.summary = if is_down { text } else { format!("{} {text}", status.summary) };
        (status.health, status.is_only_unprotected) = (health, false);
    }
}

fn virtual_servers(status: &Status) -> impl Iterator<Item = &VirtualServerView> {
    status.directors.iter().flat_map(|director| &director.virtual_servers)
}

fn is_in_service(real_server: &RealServerView) -> bool {
    matches!(real_server.state, RealServerState::Up | RealServerState::Unchecked)
}

/// Returns whether the virtual server has no real server left, and a description of its fault; `None` if it is healthy.
///
/// A real server that an operator has drained is not a fault, unless it was the last one.
fn find_fault(server: &VirtualServerView) -> Option<(bool, String)> {
    let out_of_service = server
        .real_servers
        .iter()
        .filter(|real_server| matches!(real_server.state, RealServerState::Down | RealServerState::Held));
    let out_of_service: Vec<&str> = out_of_service.map(|real_server| real_server.address.as_str()).collect();
    let is_down = !server.real_servers.iter().any(is_in_service);

    let text = match (is_down, &server.fallback) {
        _ if out_of_service.is_empty() && !is_down => return None,
        (true, Some(fallback)) => {
            format!("{} HAS NO REAL SERVER LEFT: the fallback {fallback} is serving its clients.", server.service)
        }
        (true, None) => format!("{} HAS NO REAL SERVER LEFT: the service is down.", server.service),
        (false, _) => format!("{} has real servers out of service: {}.", server.service, out_of_service.join(", ")),
    };
    Some((is_down, text))
}

/// Writes one line for each virtual server, with the number of real servers in service and the state of the others.
pub(super) fn write_section(page: &mut Page, status: &Status, filter: StatusFilter) {
    let is_shown = |server: &&VirtualServerView| filter == StatusFilter::All || find_fault(server).is_some();
    let shown: Vec<&VirtualServerView> = virtual_servers(status).filter(is_shown).collect();
    let errors =
        status.directors.iter().flat_map(|director| director.errors.iter().map(|error| (&director.file, error)));
    let errors: Vec<_> = errors.collect();
    if shown.is_empty() && errors.is_empty() {
        return;
    }

    page.push_heading("Virtual Servers:");
    for server in shown {
        let count = server.real_servers.iter().filter(|real_server| is_in_service(real_server)).count();
        let tone = match find_fault(server) {
            None => Tone::Good,
            Some((true, _)) => Tone::Bad,
            Some((false, _)) => Tone::Warn,
        };

        page.push(&format!("  * {} {}:\t ", server.service, server.scheduler));
        let total = super::format_count(server.real_servers.len(), "real server");
        page.push_styled(tone, &format!("{count} of {total}"));
        for real_server in server.real_servers.iter().filter(|real_server| !is_in_service(real_server)) {
            page.push(&format!("; {} {}", real_server.address, describe_state(real_server)));
        }
        page.end_line();
    }

    for (file, error) in errors {
        page.push_line(Tone::Bad, &format!("  * {file}: {error}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::page::OutputStyle;
    use jiff::tz::TimeZone;

    fn director(states: &[RealServerState]) -> Vec<BalanceView> {
        let real_server = |(index, state): (usize, &RealServerState)| RealServerView {
            address: format!("192.0.2.1{index}:80"),
            method: "dr".into(),
            weight: 1,
            state: *state,
            since_ms: 12_000,
            reason: (*state == RealServerState::Down).then(|| "connection refused".into()),
            check: String::new(),
            is_healthy: *state == RealServerState::Up,
        };
        let real_servers = states.iter().enumerate().map(real_server).collect();
        let (service, scheduler) = ("192.0.2.50:80".into(), "wlc".into());
        let server = VirtualServerView { service, scheduler, real_servers, fallback: None };
        vec![BalanceView {
            file: "web.balance".into(),
            is_owner: true,
            virtual_servers: vec![server],
            ..BalanceView::default()
        }]
    }

    /// Harm: all real servers are down, but the monitoring reports a healthy cluster.
    #[test]
    fn virtual_server_without_real_servers_is_a_failure() {
        use RealServerState::{Down, Drained, Held, Up};
        for (states, health, summary) in [
            (&[Up, Up][..], "ok", "All is well."),
            (&[Up, Drained], "ok", "All is well."),
            (&[Up, Down], "degraded", "All is well. 192.0.2.50:80 has real servers out of service: 192.0.2.11:80."),
            (&[Held, Down], "failed", "192.0.2.50:80 HAS NO REAL SERVER LEFT: the service is down."),
        ] {
            let mut status = Status { health: "ok".into(), summary: "All is well.".into(), ..Status::default() };
            add_to_status(&mut status, director(states));
            assert_eq!((status.health.as_str(), status.summary.as_str()), (health, summary));
            // A missing fence device hides no fault.
            let mut status = Status { health: "degraded".into(), is_only_unprotected: true, ..Status::default() };
            add_to_status(&mut status, director(states));
            assert_eq!((status.is_free_of_faults(), status.summary.is_empty()), (health == "ok", health == "ok"));
            // The summary of a more severe problem is not replaced.
            let mut status = Status { health: "failed".into(), summary: "worse".into(), ..Status::default() };
            add_to_status(&mut status, director(states));
            assert_eq!(status.summary, "worse");
        }
    }

    #[test]
    fn real_server_out_of_service_is_listed_with_the_reason() {
        let mut status = Status::default();
        add_to_status(&mut status, director(&[RealServerState::Up, RealServerState::Down]));
        let mut page = Page::new(&OutputStyle { colour: false, is_terminal: false, zone: TimeZone::UTC });
        write_section(&mut page, &status, StatusFilter::All);
        let text = page.text();
        assert!(text.contains("1 of 2 real servers; 192.0.2.11:80 OUT for 12 s: connection refused"), "{text}");
    }
}
