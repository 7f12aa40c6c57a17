//! Tests of `hearth lvs roll` and `hearth lvs drain` against a mock daemon and a mock director.

use super::daemon::{MockResponse, load_reply, serve};
use hearth_api::{
    AttributeScope, AttributeView, BalanceReply, BalanceRequest, BalanceView, FileResult, RealServerState,
    RealServerView, Reply, Request, VirtualServerView, WEIGHT_SET,
};
use serde_json::json;
use std::collections::BTreeMap;
use std::process::{Command, Output};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const SERVER: &str = "192.0.2.1";

type Weights = BTreeMap<String, String>;

#[derive(Default)]
struct Site {
    /// The weights in the cluster state.
    weights: Weights,
    /// The weights whenever connections were counted.
    counted_with: Option<Weights>,
    /// True if the director has drained the server, whatever the cluster state holds.
    is_drained_locally: bool,
    is_count_hung: bool,
    /// The time that the daemon needs for a count.
    count_duration: Duration,
}

fn weights(pairs: &[(&str, &str)]) -> Weights {
    pairs.iter().map(|(server, weight)| (server.to_string(), weight.to_string())).collect()
}

fn respond_as_daemon(site: &mut Site, request: Request) -> MockResponse {
    match request {
        Request::Attribute { name, value, .. } => {
            site.weights.insert(name, value.unwrap());
            MockResponse::done()
        }
        Request::Files { .. } => {
            site.counted_with = Some(site.weights.clone());
            std::thread::sleep(site.count_duration);
            let reply = json!(Reply::Files { result: Box::new(FileResult::Connections(Some(0))) });
            if site.is_count_hung { MockResponse::Hang } else { MockResponse::Reply(reply) }
        }
        _ => {
            let of = AttributeScope::Set { set: WEIGHT_SET.into() };
            let view = |(name, value)| AttributeView { of: of.clone(), name, value, is_pending: false };
            let mut reply = load_reply("healthy");
            reply["status"]["attributes"] = json!(Vec::from_iter(site.weights.clone().into_iter().map(view)));
            MockResponse::Reply(reply)
        }
    }
}

fn respond_as_director(site: &mut Site, request: BalanceRequest) -> BalanceReply {
    if let BalanceRequest::Weight { weight, .. } = request {
        site.is_drained_locally &= weight == Some(0);
        return BalanceReply::Done { text: String::new() };
    }
    let real_server = |address: String, is_drained: bool| RealServerView {
        address,
        method: "dr".into(),
        weight: if is_drained { 0 } else { 1 },
        state: if is_drained { RealServerState::Drained } else { RealServerState::Up },
        since_ms: 0,
        reason: None,
        check: String::new(),
        is_healthy: true,
    };
    let virtual_servers = [80, 443].map(|port| {
        let address = format!("{SERVER}:{port}");
        let is_drained = site.is_drained_locally || site.weights.get(&address).is_some_and(|weight| weight == "0");
        let real_servers = vec![real_server(address, is_drained), real_server(format!("192.0.2.2:{port}"), false)];
        VirtualServerView { service: format!("shop:{port}"), scheduler: "rr".into(), real_servers, fallback: None }
    });
    let view = BalanceView { is_owner: true, virtual_servers: virtual_servers.into(), ..BalanceView::default() };
    BalanceReply::View { view }
}

/// Runs `hearth lvs` with these arguments, and returns its output and the site afterwards.
fn run_lvs(site: Site, arguments: &[&str]) -> (Output, Site) {
    let (dir, site) = (tempfile::tempdir().unwrap(), Arc::new(Mutex::new(site)));
    std::fs::create_dir(dir.path().join("director")).unwrap();
    std::fs::write(dir.path().join("director/shop.role"), "own").unwrap();
    let (for_daemon, for_director) = (site.clone(), site.clone());
    serve(&dir.path().join("control"), move |line| {
        respond_as_daemon(&mut for_daemon.lock().unwrap(), serde_json::from_str(line).unwrap())
    });
    serve(&dir.path().join("director/shop.sock"), move |line| {
        MockResponse::Reply(json!(respond_as_director(
            &mut for_director.lock().unwrap(),
            serde_json::from_str(line).unwrap()
        )))
    });

    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    let output = command.arg("--socket").arg(dir.path().join("control")).arg("lvs").args(arguments).output().unwrap();
    (output, std::mem::take(&mut site.lock().unwrap()))
}

fn roll(site: Site, via: &str) -> (Output, Site) {
    run_lvs(site, &["roll", "--only", SERVER, "--via", via, "--", "upgrade"])
}

/// Harm: an upgrade of all real servers sends clients to a port that an operator has taken out of service.
#[test]
fn a_roll_drains_every_port_and_restores_the_earlier_weights() {
    let earlier = weights(&[(SERVER, "7"), ("192.0.2.1:80", "0"), ("192.0.2.1:443", "5")]);
    let (output, site) = roll(Site { weights: earlier.clone(), ..Site::default() }, "true");
    assert!(output.status.success(), "{output:?}");
    assert_eq!(site.counted_with, Some(weights(&[(SERVER, "0"), ("192.0.2.1:80", "0"), ("192.0.2.1:443", "0")])));
    assert_eq!(site.weights, earlier);
}

#[test]
fn a_drained_server_stays_drained() {
    let (output, site) = roll(Site { is_drained_locally: true, ..Site::default() }, "true");
    assert!(output.status.success() && site.is_drained_locally && site.weights.is_empty(), "{output:?}");
}

/// Harm: clients reach a server whose upgrade has failed.
#[test]
fn a_failed_command_leaves_the_server_drained_and_names_its_weights() {
    let (output, site) = roll(Site { weights: weights(&[("192.0.2.1:443", "5")]), ..Site::default() }, "false");
    assert!(String::from_utf8_lossy(&output.stderr).contains("hearth lvs weight 192.0.2.1:443 5"), "{output:?}");
    assert_eq!(site.weights, weights(&[(SERVER, "0"), ("192.0.2.1:443", "0")]));
}

/// Harm: a deployment waits for a minute despite its time limit, or takes a node's silence for an idle server.
#[test]
fn the_time_limit_of_a_drain_also_ends_a_count_that_hangs() {
    let (output, _) = run_lvs(Site { is_count_hung: true, ..Site::default() }, &["drain", SERVER, "--within", "1"]);
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && text.contains("has not responded within 3 s"), "{output:?}");
}

/// Harm: a drain with a short limit fails on a busy director, although the server has no connections left.
#[test]
fn a_slow_count_may_outlast_the_time_limit_of_a_drain() {
    let site = Site { count_duration: Duration::from_millis(1100), ..Site::default() };
    let (output, _) = run_lvs(site, &["drain", SERVER, "--within", "1"]);
    assert!(output.status.success(), "{output:?}");
}
