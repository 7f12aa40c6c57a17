//! `hearth web` and the Cockpit page in Chromium, and the alert rules in promtool: `./run browser`. The tests in this file use a
//! mock daemon, and those in the modules use a real pair.

mod alerts;
mod cockpit;
#[path = "../../cargo/cli/daemon.rs"]
#[allow(dead_code, reason = "other tests play more with it")]
mod daemon;
mod driver;
mod page;
mod pair;
#[path = "../../cargo/cli/site.rs"]
#[allow(dead_code, reason = "other tests play more with it")]
mod site;

use driver::Browser;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use site::{Daemon, Server, status};

const WIDE: (u32, u32) = (1200, 900);

fn send(server: &Server, signal: Signal) {
    kill(Pid::from_raw(server.program.id() as i32), signal).expect("the server runs");
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn a_failover_is_shown_while_one_looks_and_takes_nothing_from_the_keyboard() {
    let daemon = Daemon::start(status());
    let server = daemon.serve(&[]);
    let browser = Browser::open(WIDE, &format!("http://{}/", server.place));
    browser.until("document.querySelector('#groups .state').innerText == 'running on web1'");
    // The first thing that can be reached: the details of the first group.
    browser.press("Tab");
    browser.press("Enter");
    browser.until("document.querySelector('#groups details').open");
    daemon.change(|status| status.groups[0].node = Some("web2".into()));
    browser.until("document.querySelector('#groups .state').innerText == 'running on web2'");
    browser.until("document.querySelector('#groups details').open");
    browser.until("document.activeElement == document.querySelector('#groups summary')");
}

/// Harm: a node without power closes no connection, so its page said that all was well for hours.
#[test]
#[ignore = "needs Chromium: ./run browser"]
fn the_page_of_a_node_that_fell_silent_says_so() {
    let daemon = Daemon::start(status());
    let server = daemon.serve(&[]);
    let browser = Browser::open(WIDE, &format!("http://{}/", server.place));
    browser.until("document.title.startsWith('Healthy')");
    send(&server, Signal::SIGSTOP);
    browser.until("document.title.startsWith('No connection') && document.getElementById('link').innerText != ''");
    send(&server, Signal::SIGCONT);
    browser.until("document.title.startsWith('Healthy') && document.getElementById('link').innerText == ''");
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn long_names_with_markup_are_text_on_a_narrow_screen() {
    let mut long = status();
    long.groups[0].id = "<b id=planted>site</b>".repeat(9);
    let daemon = Daemon::start(long);
    let server = daemon.serve(&[]);
    let browser = Browser::open((360, 740), &format!("http://{}/", server.place));
    browser.until("document.querySelector('#groups h3').innerText.startsWith('<b id=planted>')");
    browser.until("document.getElementById('planted') == null");
    browser.until("document.documentElement.scrollWidth <= 360");
}
