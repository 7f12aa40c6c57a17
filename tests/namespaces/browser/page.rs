//! The page of `hearth web` on a real pair, on a laptop screen. Screenshots go to target/tmp/screenshots.

use crate::driver::Browser;
use crate::pair::{FENCING_CONFIG, NODES, WebPair};

const LAPTOP_SCREEN: (u32, u32) = (1366, 768);
const VISIBLE_EVENTS: &str = "[...document.querySelectorAll('#events li')].filter((it) => it.offsetParent)";

fn open_page(pair: &WebPair) -> Browser {
    pair.start_web_server("web2");
    Browser::open_on_host(pair.cluster.lab.host("web2").unwrap(), LAPTOP_SCREEN, "http://127.0.0.1:6694/")
}

/// Waits until the card with this title matches a regular expression.
fn expect_card(browser: &Browser, title: &str, pattern: &str) {
    browser.wait_until(&format!(
        "[...document.querySelectorAll('.cards > li')].some((it) => it.querySelector('h3').innerText == {title:?} \
         && /{pattern}/.test(it.innerText.replace(/\\s+/g, ' ')))"
    ));
}

fn expect_one_screen(browser: &Browser, screenshot: &str) {
    browser.screenshot(screenshot);
    browser.wait_until(
        "document.documentElement.scrollHeight <= innerHeight && document.documentElement.scrollWidth <= innerWidth",
    );
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn a_healthy_pair_and_its_failover_fit_one_screen() {
    let mut pair = WebPair::start(FENCING_CONFIG);
    let browser = open_page(&pair);

    browser.wait_until("document.title.startsWith('Healthy')");
    expect_card(&browser, "shop", "running on web1 .* postgresql running nginx running");
    expect_card(&browser, "mail", "running on web2 .* postfix running");
    expect_one_screen(&browser, "healthy");

    pair.cut_power("web1");
    expect_card(&browser, "shop", "running on web2 .* nginx running");
    expect_card(&browser, "web1", "offline");
    expect_drawn_node(&browser, "web1", ("bad", 2), "web1: offline; no groups.");
    expect_drawn_node(&browser, "web2", ("good", 0), "web2: online; shop, mail.");
    browser.wait_until("document.querySelector('.moves li')?.innerText.includes('shop failed over to web2 in')");
    browser.wait_until(
        "['detect', 'fence', 'start'].every((it) => document.querySelector(`.moves rect.${it}`).getBoundingClientRect().width > 3)",
    );
    expect_one_screen(&browser, "failover");
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn a_failed_start_names_the_service_and_the_error() {
    let pair = WebPair::start(FENCING_CONFIG);
    let browser = open_page(&pair);

    NODES.into_iter().for_each(|node| _ = pair.run(node, &["touch", "/run/nginx.broken"]));
    pair.cluster.run_hearth("web1", &["resource", "restart", "nginx"]).unwrap();

    browser.wait_until(
        "/start failed on web2.*Address already in use/.test(document.getElementById('attention').innerText)",
    );
    browser.wait_until("document.title.startsWith('Failed')");
    expect_card(&browser, "shop", "nginx failed");
    expect_one_screen(&browser, "failed-start");
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn the_timeline_is_filtered_and_keeps_its_filter_across_updates() {
    let pair = WebPair::start(FENCING_CONFIG);
    let browser = open_page(&pair);
    let expect_events = |test: &str| browser.wait_until(&format!("((rows) => {test})({VISIBLE_EVENTS})"));
    let click = |id: &str| browser.wait_until(&format!("document.getElementById('{id}').click() === undefined"));

    pair.run("web1", &["rm", "/run/nginx"]);
    expect_events("rows.some((it) => it.matches('.bad')) && rows.some((it) => it.matches('.info'))");
    expect_events("!rows.some((it) => it.matches('.detail'))");

    click("level-warnings");
    expect_events("rows.length > 0 && rows.every((it) => it.matches('.bad, .warn'))");
    click("level-all");
    expect_events("rows.some((it) => it.matches('.detail'))");

    browser.wait_until("document.getElementById('search').focus() === undefined");
    browser.type_text("The Stop Of");
    expect_events("rows.length == 0 && !document.getElementById('no-events').hidden");
    pair.cluster.run_command("web1", &["resource", "stop", "postfix"]).unwrap();
    expect_events("rows.length > 0 && rows.every((it) => it.innerText.includes('the stop of postfix'))");
    browser.wait_until("document.activeElement.id == 'search' && document.getElementById('level-all').checked");
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn planned_work_is_neither_healthy_nor_a_failover() {
    let pair = WebPair::start(FENCING_CONFIG);
    pair.start_web_server_with("web2", &["--cluster", "berlin=http://127.0.0.1:6694"]);
    let browser =
        Browser::open_on_host(pair.cluster.lab.host("web2").unwrap(), LAPTOP_SCREEN, "http://127.0.0.1:6694/");
    let expect_text = |id: &str, pattern: &str| {
        browser.wait_until(&format!("/{pattern}/s.test(document.querySelector('{id}')?.innerText)"))
    };
    let run = |args: &[&str]| _ = pair.cluster.run_command("web1", args).unwrap();

    run(&["resource", "stop", "mail"]);
    expect_text("#head", "Planned work.*hearth resource start");
    run(&["node", "drain", "web1"]);
    expect_text("#head", "Planned work.*hearth node online web1.*hearth resource start");
    expect_text(".moves li", "shop moved to web2.*web1 was drained");
    let moves = pair.wait_for_status("web2", "has a status", |_| true).moves.len();

    run(&["resource", "restart", "nginx"]);
    expect_text("#timeline", "restart of nginx");
    assert_eq!(
        pair.wait_for_status("web2", "shop is running", |status| !status.groups[0].is_down()).moves.len(),
        moves
    );
    run(&["maintenance", "on"]);
    expect_card(&browser, "berlin", "planned work");
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn the_timeline_shows_a_link_that_has_returned() {
    let pair = WebPair::start(FENCING_CONFIG);
    let browser = open_page(&pair);
    let expect_newest = |text: &str| {
        browser.wait_until(&format!("{VISIBLE_EVENTS}.find((it) => /link on eth1|eth1 has a link/.test(it.innerText))?.innerText.includes({text:?})"))
    };
    pair.cluster.lab.pull_cables("web2", &[hearth_lab::Net::Heartbeat]).unwrap();
    expect_newest("No link on eth1");
    pair.cluster.lab.reconnect_cables("web2", &[hearth_lab::Net::Heartbeat]).unwrap();
    expect_newest("eth1 has a link");
}

/// Waits until the diagram shows a node in this tone, with this number of broken cables, and describes it with `text`.
fn expect_drawn_node(browser: &Browser, node: &str, (tone, broken_cables): (&str, usize), text: &str) {
    let drawn = format!("#diagram [data-node={node}]");
    browser.wait_until(&format!(
        "document.querySelector('{drawn} > g.{tone} rect')?.getBoundingClientRect().width > 100 \
         && document.querySelectorAll('{drawn} .cable.bad').length == {broken_cables} \
         && document.getElementById('diagram').ariaLabel.includes({text:?})"
    ));
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn a_pulled_cable_is_drawn_on_the_node_that_has_lost_it() {
    for (unplugged, other) in [("web2", "web1"), ("web1", "web2")] {
        let pair = WebPair::start(FENCING_CONFIG);
        let browser = open_page(&pair);
        pair.cluster.lab.pull_cables(unplugged, &[hearth_lab::Net::Service]).unwrap();
        expect_drawn_node(&browser, unplugged, ("bad", 1), &format!("{unplugged} is cut off from eth0"));
        expect_drawn_node(&browser, other, ("good", 0), &format!("{other}: online; shop, mail."));
        browser.wait_until("!document.querySelector('#nodes .cards > .good .bad')");
        expect_one_screen(&browser, &format!("cable-of-{unplugged}"));
    }
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn an_unready_backup_is_drawn_with_its_reason() {
    let pair = WebPair::start(FENCING_CONFIG);
    let browser = open_page(&pair);
    pair.run("web2", &["sed", "-i", "s/$/\\r/", "/mnt/ha.d/resource.d/nginx"]);
    expect_drawn_node(&browser, "web2", ("warn", 0), "web2: online, not ready; mail.");
    expect_drawn_node(&browser, "web1", ("good", 0), "web1: online; shop.");
    expect_card(&browser, "web2", "has Windows line endings");
    expect_one_screen(&browser, "unready");
}
