//! The Virtual Servers section of the status, for the virtual servers that the responding node owns.
//!
//! Directors run as separate processes, so the command that shows the status queries them for this listing.

use super::StatusFilter;
use crate::page::{Page, Tone};
use hearth_api::{BalanceView, Status, VirtualServerView};
use hearth_runtime::director::listing::describe_state;
use std::path::Path;

/// Returns the daemon's runtime directory, which also holds the directory of the directors' sockets.
pub fn run_dir(socket: &Path) -> &Path {
    socket.parent().unwrap_or(Path::new("/run/hearth"))
}

/// Returns the directors that the status lists: those that own their virtual servers, without the events, which the timeline shows.
pub fn listed_directors(directors: Vec<BalanceView>) -> Vec<BalanceView> {
    directors
        .into_iter()
        .filter(|it| it.is_owner)
        .map(|director| BalanceView { events: Vec::new(), ..director })
        .collect()
}

fn virtual_servers(status: &Status) -> impl Iterator<Item = &VirtualServerView> {
    status.directors.iter().flat_map(|director| &director.virtual_servers)
}

/// Writes one line for each virtual server, with the number of real servers in service and the state of the others.
pub(super) fn write_section(page: &mut Page, status: &Status, filter: StatusFilter) {
    let is_shown = |server: &&VirtualServerView| filter == StatusFilter::All || server.fault().is_some();
    let shown: Vec<&VirtualServerView> = virtual_servers(status).filter(is_shown).collect();
    let errors =
        status.directors.iter().flat_map(|director| director.errors.iter().map(|error| (&director.file, error)));
    let errors: Vec<_> = errors.collect();
    if shown.is_empty() && errors.is_empty() {
        return;
    }

    page.push_heading("Virtual Servers:");
    for server in shown {
        let count = server.real_servers.iter().filter(|real_server| real_server.is_in_service()).count();
        let tone = match server.fault().map(|fault| fault.is_down) {
            None => Tone::Good,
            Some(true) => Tone::Bad,
            Some(false) => Tone::Warn,
        };

        page.push(&format!("  * {} {}:\t ", server.service, server.scheduler));
        let total = super::format_count(server.real_servers.len(), "real server");
        page.push_styled(tone, &format!("{count} of {total}"));
        for real_server in server.real_servers.iter().filter(|real_server| !real_server.is_in_service()) {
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
    use hearth_api::{RealServerState, RealServerView};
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
        for (states, is_down) in
            [([Up, Up], None), ([Up, Drained], None), ([Up, Down], Some(false)), ([Held, Down], Some(true))]
        {
            assert_eq!(
                director(&states)[0].virtual_servers[0].fault().map(|fault| fault.is_down),
                is_down,
                "{states:?}"
            );
        }
    }

    #[test]
    fn real_server_out_of_service_is_listed_with_the_reason() {
        let status = Status { directors: director(&[RealServerState::Up, RealServerState::Down]), ..Status::default() };
        let mut page = Page::new(&OutputStyle { colour: false, is_terminal: false, zone: TimeZone::UTC });
        write_section(&mut page, &status, StatusFilter::All);
        let text = page.text();
        assert!(text.contains("1 of 2 real servers; 192.0.2.11:80 OUT for 12 s: connection refused"), "{text}");
    }
}
