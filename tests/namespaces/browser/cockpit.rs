//! The page in Debian's Cockpit, as its package installs it, on a node of a real pair.

use crate::driver::Browser;
use crate::pair::{Pair, SHOP, owners};
use hearth_control::Status;
use hearth_lab::Cluster;
use std::path::Path;
use std::process::Command;

/// A pair, and a browser window with the page of web1.
struct Desk {
    browser: Browser,
    pair: Pair,
}

impl Desk {
    fn open() -> Desk {
        let pair = Pair::start("unfenced_takeover no\n");
        Desk { browser: serve(&pair.cluster, Path::new(env!("CARGO_BIN_EXE_hearth"))), pair }
    }

    /// Clicks a button, and waits for the confirmation dialog.
    fn click(&self, title: &str, label: &str) {
        let button = button(title, label);
        self.browser.until(&format!("{button}?.click() === undefined && document.getElementById('question').open"));
    }

    /// Clicks a button and confirms. Waits until the command has ended with the given class of result.
    fn run(&self, title: &str, label: &str, result: &str) {
        self.click(title, label);
        self.browser
            .until("(document.getElementById('result').className = '', document.getElementById('yes').click(), true)");
        self.browser.until(&format!("document.getElementById('result').className == {result:?}"));
    }

    /// Runs a command that must succeed, and waits until the status shows its effect.
    fn order(&self, title: &str, label: &str, holds: impl FnMut(&Status) -> bool) {
        self.run(title, label, "good");
        self.pair.wait("web1", &format!("{label} {title}"), holds);
    }
}

/// Returns the expression for a button in the card or resource row with this title, or outside of all if it is empty.
fn button(title: &str, label: &str) -> String {
    format!(
        "[...document.querySelectorAll('main button')].find((it) => it.innerText == {label:?} \
         && (it.closest('li')?.querySelector('h3, span').innerText ?? '') == {title:?})"
    )
}

/// Starts Cockpit on web1, without a login, and opens the page there. Of this machine nothing is changed: its own /usr lies below
/// what the packages hold, in that node alone.
fn serve(cluster: &Cluster, hearth: &Path) -> Browser {
    let top = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (room, machine) = (cluster.lab.room("web1"), cluster.lab.machine("web1").unwrap());
    let (page, cockpit) = (room.join("page"), Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("cockpit/usr"));
    assert!(cockpit.is_dir(), "{} is missing: ./run browser unpacks it", cockpit.display());
    let mut package = Command::new(top.join("resources/packaging/root"));
    package.arg(hearth.parent().unwrap()).arg(&page).arg("hearth-cockpit");
    assert!(package.status().unwrap().success());
    std::fs::create_dir_all(page.join("usr/bin")).unwrap();
    std::os::unix::fs::symlink(hearth, page.join("usr/bin/hearth")).unwrap();
    let layers = format!("lowerdir=/mnt/page/usr:{}:/usr", cockpit.display());
    machine.run(&["mount", "-t", "overlay", "overlay", "-o", &layers, "/usr"]).unwrap();
    let words = ["/usr/lib/cockpit/cockpit-ws", "--address=127.0.0.1", "--local-session=/usr/bin/cockpit-bridge"];
    machine.detach(&words, &[("XDG_RUNTIME_DIR", "/run".into())], &room.join("log/cockpit.log")).unwrap();
    Browser::inside(machine, (1100, 900), "http://127.0.0.1:9090/cockpit/@localhost/hearth/index.html")
}

fn is_in_maintenance(status: &Status, name: &str) -> bool {
    status.maintenance.iter().any(|one| one.of == name)
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn groups_are_moved_cleared_and_put_into_maintenance() {
    let desk = Desk::open();
    desk.order("shop", "Move away", |status| owners(status) == [Some("web2"), Some("web2")]);
    desk.order("mail", "Move to web1", |status| owners(status) == [Some("web2"), Some("web1")]);
    desk.order("", "Fail back", |status| owners(status) == [Some("web1"), Some("web2")]);
    desk.pair.run("web1", &["rm", "/run/nginx"]);
    desk.pair.wait("web1", "nginx has been recovered", |it| !it.failures.is_empty() && owners(it)[0].is_some());
    desk.order("shop", "Clear failures", |status| status.failures.is_empty());
    for (title, of, scope) in [("shop", SHOP, ""), ("web2", "web2", ""), ("", "all", "cluster ")] {
        desk.order(title, &format!("Begin {scope}maintenance"), |status| is_in_maintenance(status, of));
        desk.order(title, &format!("End {scope}maintenance"), |status| !is_in_maintenance(status, of));
    }
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn a_resource_is_stopped_started_and_restarted() {
    let desk = Desk::open();
    let files = || desk.pair.run("web1", &["ls", "/run"]);
    let starts = |name: &str| desk.pair.run("web1", &["cat", &format!("/run/{name}.log")]).lines().count();
    let before = (starts("postgresql"), starts("nginx"));
    desk.click("postgresql", "Stop");
    desk.browser.until("document.getElementById('question').innerText.includes('also stops nginx') && document.activeElement.id == 'no'");
    desk.browser.screenshot("cockpit-dialog");
    desk.browser.press("Enter");
    desk.browser.until("!document.getElementById('question').open");
    desk.run("nginx", "Stop", "good");
    assert!(!files().lines().any(|it| it == "nginx") && files().lines().any(|it| it == "postgresql"), "{}", files());
    desk.browser.until(&format!("{}.disabled", button("nginx", "Restart")));
    desk.browser.screenshot("cockpit");
    desk.run("nginx", "Start", "good");
    desk.run("nginx", "Restart", "good");
    assert_eq!((starts("postgresql"), starts("nginx")), (before.0, before.1 + 2));
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn a_node_is_put_in_standby_unless_it_is_the_last_one() {
    let desk = Desk::open();
    desk.order("web2", "Put in standby", |it| it.nodes[1].standby && owners(it) == [Some("web1"), Some("web1")]);
    desk.run("web1", "Put in standby", "bad");
    desk.order("web2", "End standby", |status| status.nodes.iter().all(|node| !node.standby));
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn dangerous_buttons_are_red_and_a_confirmed_power_off_allows_the_failover() {
    let mut desk = Desk::open();
    desk.pair.cut_power("web2");
    desk.pair.wait("web1", "mail is blocked", |status| owners(status)[1].is_none());
    for (title, label, property, is_red) in [
        ("web2", "Confirm power-off", "backgroundColor", true),
        ("web2", "Remove node", "backgroundColor", true),
        ("nginx", "Stop", "color", true),
        ("web1", "Put in standby", "color", true),
        ("web1", "Begin maintenance", "color", false),
    ] {
        desk.browser.until(&format!(
            "[{}].filter(Boolean).map((it) => getComputedStyle(it).{property}.match(/\\d+/g)) \
             .some(([red, green]) => red > 2 * green == {is_red})",
            button(title, label)
        ));
    }
    desk.browser.screenshot("cockpit-lost-node");
    desk.order("web2", "Confirm power-off", |status| owners(status) == [Some("web1"), Some("web1")]);
}
