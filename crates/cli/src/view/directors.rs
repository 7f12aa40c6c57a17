//! Virtual servers in the status: those that the answering machine owns. Their directors are processes of their own, so whoever
//! shows the status asks them.

use super::Part;
use crate::page::{Page, Tone};
use hearth_control::{BalanceView, Health, RealState, RealView, Status, VirtualView};
use hearth_runtime::director::listing::said;

/// Adds what the directors of this machine know, and says first what is wrong there unless something worse is.
pub(crate) fn join(status: &mut Status, directors: Vec<BalanceView>) {
    status.directors = directors.into_iter().filter(|director| director.owns).collect();
    // They belong to the timeline.
    status.directors.iter_mut().for_each(|director| director.events.clear());
    let mut wrong: Vec<(bool, String)> = virtual_servers(status).filter_map(fault).collect();
    // Of several the worst one counts, and the first of equals.
    wrong.sort_by_key(|(is_lost, _)| !is_lost);
    let Some((is_lost, text)) = wrong.into_iter().next() else { return };
    let health = if is_lost { Health::Failed } else { Health::Degraded };
    if status.health == Health::Ok || (is_lost && status.health == Health::Degraded) {
        // While clients are still served, line 1 keeps saying so first.
        status.summary = if is_lost { text } else { format!("{} {text}", status.summary) };
        status.health = health;
    }
}

fn virtual_servers(status: &Status) -> impl Iterator<Item = &VirtualView> {
    status.directors.iter().flat_map(|director| &director.virtual_servers)
}

fn serves(real: &RealView) -> bool {
    matches!(real.state, RealState::Up | RealState::Unchecked)
}

/// What is wrong with a virtual server, and whether nobody is left. Who was drained by a person is no fault.
fn fault(one: &VirtualView) -> Option<(bool, String)> {
    let out = one.real_servers.iter().filter(|real| matches!(real.state, RealState::Down | RealState::Held));
    let out: Vec<&str> = out.map(|real| real.address.as_str()).collect();
    let is_lost = !one.real_servers.iter().any(serves);
    let text = match (is_lost, &one.fallback) {
        _ if out.is_empty() && !is_lost => return None,
        (true, Some(last)) => {
            format!("{} HAS NO REAL SERVER LEFT: the fallback {last} is serving its clients.", one.service)
        }
        (true, None) => format!("{} HAS NO REAL SERVER LEFT: the service is down.", one.service),
        (false, _) => format!("{} has real servers out of service: {}.", one.service, out.join(", ")),
    };
    Some((is_lost, text))
}

/// A line for each virtual server: how many serve it, and who does not.
pub(crate) fn list(page: &mut Page, status: &Status, part: Part) {
    let is_wanted = |one: &&VirtualView| part == Part::All || fault(one).is_some();
    let shown: Vec<&VirtualView> = virtual_servers(status).filter(is_wanted).collect();
    let troubles = status.directors.iter().flat_map(|it| it.trouble.iter().map(|trouble| (&it.file, trouble)));
    let troubles: Vec<_> = troubles.collect();
    if shown.is_empty() && troubles.is_empty() {
        return;
    }
    page.heading("Virtual Servers:");
    for one in shown {
        let count = one.real_servers.iter().filter(|real| serves(real)).count();
        let tone = match fault(one) {
            None => Tone::Good,
            Some((is_lost, _)) => {
                if is_lost {
                    Tone::Bad
                } else {
                    Tone::Warn
                }
            }
        };
        page.put(&format!("  * {} {}:\t ", one.service, one.scheduler));
        page.tone(tone, &format!("{count} of {}", super::counted(one.real_servers.len(), "real server")));
        for real in one.real_servers.iter().filter(|real| !serves(real)) {
            page.put(&format!("; {} {}", real.address, said(real)));
        }
        page.end();
    }
    for (file, trouble) in troubles {
        page.line(Tone::Bad, &format!("  * {file}: {trouble}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::page::Look;
    use jiff::tz::TimeZone;

    fn director(states: &[RealState]) -> Vec<BalanceView> {
        let real = |(at, state): (usize, &RealState)| RealView {
            address: format!("192.0.2.1{at}:80"),
            method: "dr".into(),
            weight: 1,
            state: *state,
            since_ms: 12_000,
            reason: (*state == RealState::Down).then(|| "connection refused".into()),
            check: String::new(),
            answers: *state == RealState::Up,
        };
        let real_servers = states.iter().enumerate().map(real).collect();
        let (service, scheduler) = ("192.0.2.50:80".into(), "wlc".into());
        let one = VirtualView { service, scheduler, real_servers, fallback: None };
        vec![BalanceView {
            file: "web.balance".into(),
            owns: true,
            virtual_servers: vec![one],
            ..BalanceView::default()
        }]
    }

    /// Harm: every real server is down, and the monitoring is green.
    #[test]
    fn a_virtual_server_without_real_ones_is_a_failure() {
        use RealState::{Down, Drained, Held, Up};
        for (states, health, first) in [
            (&[Up, Up][..], "ok", "All is well."),
            (&[Up, Drained], "ok", "All is well."),
            (&[Up, Down], "degraded", "All is well. 192.0.2.50:80 has real servers out of service: 192.0.2.11:80."),
            (&[Held, Down], "failed", "192.0.2.50:80 HAS NO REAL SERVER LEFT: the service is down."),
        ] {
            let mut status = Status { health: "ok".into(), summary: "All is well.".into(), ..Status::default() };
            join(&mut status, director(states));
            assert_eq!((status.health.as_str(), status.summary.as_str()), (health, first));
            // What is worse stays the first thing to read.
            let mut status = Status { health: "failed".into(), summary: "worse".into(), ..Status::default() };
            join(&mut status, director(states));
            assert_eq!(status.summary, "worse");
        }
    }

    #[test]
    fn who_is_out_is_named_with_the_reason() {
        let mut status = Status::default();
        join(&mut status, director(&[RealState::Up, RealState::Down]));
        let mut page = Page::new(&Look { colour: false, terminal: false, zone: TimeZone::UTC });
        list(&mut page, &status, Part::All);
        let text = page.text();
        assert!(text.contains("1 of 2 real servers; 192.0.2.11:80 OUT for 12 s: connection refused"), "{text}");
    }
}
