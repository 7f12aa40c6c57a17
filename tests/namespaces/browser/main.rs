//! `hearth web` and the Cockpit page in Chromium, and the alert rules in promtool: `./run browser`. The tests in this file use a
//! mock daemon, and those in the modules use a real pair.

mod alerts;
mod cockpit;
#[path = "../../cargo/cli/daemon.rs"]
#[allow(dead_code, reason = "other tests use more of this module")]
mod daemon;
mod driver;
mod page;
mod pair;
#[path = "../../cargo/cli/site.rs"]
#[allow(dead_code, reason = "other tests use more of this module")]
mod site;

use driver::Browser;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use site::{MockStatusDaemon, WebProcess, sample_status};

const DESKTOP_SCREEN: (u32, u32) = (1200, 900);

fn send_signal(server: &WebProcess, signal: Signal) {
    kill(Pid::from_raw(server.child.id() as i32), signal).expect("the server is running");
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn live_update_shows_a_failover_and_keeps_the_keyboard_focus() {
    let daemon = MockStatusDaemon::start(sample_status());
    let server = daemon.start_web_server(&[]);
    let browser = Browser::open(DESKTOP_SCREEN, &format!("http://{}/", server.address));
    browser.wait_until("document.querySelector('#groups .state').innerText == 'running on web1'");

    // The first focusable element is the details toggle of the first group.
    browser.press_key("Tab");
    browser.press_key("Enter");
    browser.wait_until("document.querySelector('#groups details').open");

    daemon.update_status(|status| status.groups[0].node = Some("web2".into()));
    browser.wait_until("document.querySelector('#groups .state').innerText == 'running on web2'");
    browser.wait_until("document.querySelector('#groups details').open");
    browser.wait_until("document.activeElement == document.querySelector('#groups summary')");
}

/// Harm: a node that loses power closes no connection, so its page would show a healthy cluster for hours.
#[test]
#[ignore = "needs Chromium: ./run browser"]
fn page_reports_a_lost_connection_to_a_silent_node() {
    let daemon = MockStatusDaemon::start(sample_status());
    let server = daemon.start_web_server(&[]);
    let browser = Browser::open(DESKTOP_SCREEN, &format!("http://{}/", server.address));
    browser.wait_until("document.title.startsWith('Healthy')");

    send_signal(&server, Signal::SIGSTOP);
    browser.wait_until("document.title.startsWith('No connection') && document.getElementById('link').innerText != ''");

    send_signal(&server, Signal::SIGCONT);
    browser.wait_until("document.title.startsWith('Healthy') && document.getElementById('link').innerText == ''");
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn long_names_with_markup_are_escaped_and_fit_a_narrow_screen() {
    let mut long_status = sample_status();
    long_status.groups[0].id = "<b id=planted>site</b>".repeat(9);
    let daemon = MockStatusDaemon::start(long_status);
    let server = daemon.start_web_server(&[]);
    let browser = Browser::open((360, 740), &format!("http://{}/", server.address));

    browser.wait_until("document.querySelector('#groups h3').innerText.startsWith('<b id=planted>')");
    browser.wait_until("document.getElementById('planted') == null");
    browser.wait_until("document.documentElement.scrollWidth <= 360");
}
