//! Tests the Cockpit page, installed as its package does it, in Debian's Cockpit on a node of a real pair.

use crate::driver::Browser;
use crate::pair::{SHOP_GROUP_ID, WebPair, group_owners};
use hearth_api::Status;
use hearth_lab::Cluster;
use std::path::Path;
use std::process::Command;

/// A pair, and a browser window that shows the Cockpit page of web1.
struct CockpitSession {
    browser: Browser,
    pair: WebPair,
}

impl CockpitSession {
    fn open() -> CockpitSession {
        let pair = WebPair::start("unfenced_takeover no\n");
        CockpitSession { browser: start_cockpit(&pair.cluster, Path::new(env!("CARGO_BIN_EXE_hearth"))), pair }
    }

    /// Clicks a button, and waits for the confirmation dialog.
    fn click(&self, title: &str, label: &str) {
        let button = button_expression(title, label);
        self.browser
            .wait_until(&format!("{button}?.click() === undefined && document.getElementById('question').open"));
    }

    /// Clicks a button and confirms the dialog. Waits until the command has finished and its result has the CSS class
    /// `result`.
    fn click_and_confirm(&self, title: &str, label: &str, result: &str) {
        self.click(title, label);
        self.browser.wait_until(
            "(document.getElementById('result').className = '', document.getElementById('yes').click(), true)",
        );
        self.browser.wait_until(&format!("document.getElementById('result').className == {result:?}"));
    }

    /// Runs a command that must succeed, and waits until the status shows its effect.
    fn run_and_wait(&self, title: &str, label: &str, condition: impl FnMut(&Status) -> bool) {
        self.click_and_confirm(title, label, "good");
        self.pair.wait_for_status("web1", &format!("{label} {title}"), condition);
    }
}

/// Returns a JavaScript expression for a button in the card or resource row with this title. An empty title selects a
/// button outside all cards.
fn button_expression(title: &str, label: &str) -> String {
    format!(
        "[...document.querySelectorAll('main button')].find((it) => it.innerText == {label:?} \
         && (it.closest('li')?.querySelector('h3, span').innerText ?? '') == {title:?})"
    )
}

/// Starts Cockpit on web1 without a login, and opens the page there. The packages are overlaid on /usr only inside that
/// host, so the test machine is not changed.
fn start_cockpit(cluster: &Cluster, hearth: &Path) -> Browser {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (host_dir, host) = (cluster.lab.host_dir("web1"), cluster.lab.host("web1").unwrap());
    let (page, cockpit) = (host_dir.join("page"), Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("cockpit/usr"));
    assert!(cockpit.is_dir(), "{} is missing: ./run browser unpacks it", cockpit.display());

    let mut package = Command::new(repository.join("resources/packaging/root"));
    package.arg(hearth.parent().unwrap()).arg(&page).arg("hearth-cockpit");
    assert!(package.status().unwrap().success());
    std::fs::create_dir_all(page.join("usr/bin")).unwrap();
    std::os::unix::fs::symlink(hearth, page.join("usr/bin/hearth")).unwrap();

    let layers = format!("lowerdir=/mnt/page/usr:{}:/usr", cockpit.display());
    host.run(&["mount", "-t", "overlay", "overlay", "-o", &layers, "/usr"]).unwrap();

    let args = ["/usr/lib/cockpit/cockpit-ws", "--address=127.0.0.1", "--local-session=/usr/bin/cockpit-bridge"];
    host.spawn_detached(&args, &[("XDG_RUNTIME_DIR", "/run".into())], &host_dir.join("log/cockpit.log")).unwrap();
    Browser::open_on_host(host, (1100, 900), "http://127.0.0.1:9090/cockpit/@localhost/hearth/index.html")
}

fn is_in_maintenance(status: &Status, name: &str) -> bool {
    status.maintenance.iter().any(|entry| entry.scope == name)
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn groups_are_moved_cleared_and_put_into_maintenance() {
    let session = CockpitSession::open();
    session.run_and_wait("shop", "Move away", |status| group_owners(status) == [Some("web2"), Some("web2")]);
    session.run_and_wait("mail", "Move to web1", |status| group_owners(status) == [Some("web2"), Some("web1")]);
    session.run_and_wait("", "Fail back", |status| group_owners(status) == [Some("web1"), Some("web2")]);

    session.pair.run("web1", &["rm", "/run/nginx"]);
    session.pair.wait_for_status("web1", "nginx has been recovered", |status| {
        !status.failures.is_empty() && group_owners(status)[0].is_some()
    });
    session.run_and_wait("shop", "Clear failures", |status| status.failures.is_empty());

    for (title, id, scope) in [("shop", SHOP_GROUP_ID, ""), ("web2", "web2", ""), ("", "all", "cluster ")] {
        session.run_and_wait(title, &format!("Begin {scope}maintenance"), |status| is_in_maintenance(status, id));
        session.run_and_wait(title, &format!("End {scope}maintenance"), |status| !is_in_maintenance(status, id));
    }
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn a_resource_is_stopped_started_and_restarted() {
    let session = CockpitSession::open();
    let run_files = || session.pair.run("web1", &["ls", "/run"]);
    let start_count = |name: &str| session.pair.run("web1", &["cat", &format!("/run/{name}.log")]).lines().count();
    let before = (start_count("postgresql"), start_count("nginx"));

    session.click("postgresql", "Stop");
    session.browser.wait_until("document.getElementById('question').innerText.includes('also stops nginx') && document.activeElement.id == 'no'");
    session.browser.screenshot("cockpit-dialog");
    session.browser.press_key("Enter");
    session.browser.wait_until("!document.getElementById('question').open");

    session.click_and_confirm("nginx", "Stop", "good");
    let is_running = |service: &str| run_files().lines().any(|name| name == service);
    assert!(!is_running("nginx") && is_running("postgresql"), "{}", run_files());
    session.browser.wait_until(&format!("{}.disabled", button_expression("nginx", "Restart")));
    session.browser.screenshot("cockpit");

    session.click_and_confirm("nginx", "Start", "good");
    session.click_and_confirm("nginx", "Restart", "good");
    assert_eq!((start_count("postgresql"), start_count("nginx")), (before.0, before.1 + 2));
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn a_node_is_put_in_standby_unless_it_is_the_last_one() {
    let session = CockpitSession::open();
    session.run_and_wait("web2", "Drain", |status| {
        status.nodes[1].standby && group_owners(status) == [Some("web1"), Some("web1")]
    });
    session.click_and_confirm("web1", "Drain", "bad");
    session.run_and_wait("web2", "Bring online", |status| status.nodes.iter().all(|node| !node.standby));
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn dangerous_buttons_are_red_and_a_confirmed_power_off_allows_the_failover() {
    let mut session = CockpitSession::open();
    session.pair.cut_power("web2");
    session.pair.wait_for_status("web1", "mail is blocked", |status| group_owners(status)[1].is_none());

    for (title, label, property, is_red) in [
        ("web2", "Confirm power-off", "backgroundColor", true),
        ("web2", "Remove node", "backgroundColor", true),
        ("nginx", "Stop", "color", true),
        ("web1", "Drain", "color", true),
        ("web1", "Begin maintenance", "color", false),
    ] {
        session.browser.wait_until(&format!(
            "[{}].filter(Boolean).map((it) => getComputedStyle(it).{property}.match(/\\d+/g)) \
             .some(([red, green]) => red > 2 * green == {is_red})",
            button_expression(title, label)
        ));
    }

    session.browser.screenshot("cockpit-lost-node");
    session.run_and_wait("web2", "Confirm power-off", |status| group_owners(status) == [Some("web1"), Some("web1")]);
}
