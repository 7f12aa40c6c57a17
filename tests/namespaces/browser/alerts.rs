//! The metrics of a real pair, checked by promtool and evaluated with the shipped alert rules.

use crate::pair::{FENCING_CONFIG, NODES, SHOP_GROUP_ID, WebPair, group_owners};
use serde_json::{Value, json};
use std::fs::File;
use std::process::Command;

/// Asserts that exactly these alerts would fire if the metrics of the nodes stayed as they are for 15 minutes.
#[track_caller]
fn expect_alerts(pair: &WebPair, nodes: &[(&str, &str)], alerts: &[&str]) {
    let directory = tempfile::tempdir().unwrap();
    let promtool = |arguments: &[&str], input: &str| {
        let path = directory.path().join("input");
        std::fs::write(&path, input).unwrap();
        let mut command = Command::new("promtool");
        let output = command.args(arguments).current_dir(&directory).stdin(File::open(path).unwrap()).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        output.status.success().then_some(()).ok_or(text)
    };

    let (mut series, mut scraped) = (Vec::new(), String::new());
    for (node, awaited_line) in nodes {
        let metrics = pair.wait_for_metrics(node, awaited_line);
        assert_eq!(promtool(&["check", "metrics"], &metrics), Ok(()));
        let samples = metrics.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.rsplit_once(' '));
        for (name, value) in samples {
            let (name, labels) = name.split_once('{').unwrap_or((name, "}"));
            series.push(
                json!({"series": format!("{name}{{instance=\"{node}\",{labels}"), "values": format!("{value}x15")}),
            );
        }
        scraped += &metrics;
    }

    let firing: Vec<Value> =
        alerts.iter().map(|alert| json!({"labels": format!("{{alertname=\"{alert}\"}}"), "value": 1})).collect();
    let test = json!({
        "rule_files": [concat!(env!("CARGO_MANIFEST_DIR"), "/etc/prometheus/hearth.rules.yml")],
        "tests": [{
            "interval": "1m",
            "input_series": series,
            "promql_expr_test": [{"expr": "group by (alertname) (ALERTS)", "eval_time": "15m", "exp_samples": firing}],
        }],
    });

    if let Err(error) = promtool(&["test", "rules", "input"], &test.to_string()) {
        panic!("{scraped}\n{error}");
    }
}

fn start_pair() -> WebPair {
    let pair = WebPair::start(FENCING_CONFIG);
    NODES.into_iter().for_each(|node| pair.start_web_server(node));
    pair
}

/// Harm: planned work pages an operator, who then learns to ignore the alerts.
#[test]
#[ignore = "needs Chromium: ./run browser"]
fn planned_work_raises_no_alert() {
    let pair = start_pair();
    let no_failover = format!("hearth_failovers_total{{group=\"{SHOP_GROUP_ID}\"}} 0");
    let shop_is_down = format!("hearth_group_running{{group=\"{SHOP_GROUP_ID}\"}} 0");
    let run_step = |command: &str, line: &str| {
        pair.cluster.run_command("web1", &command.split(' ').collect::<Vec<_>>()).unwrap();
        expect_alerts(&pair, &NODES.map(|node| (node, line)), &[]);
    };

    run_step("move shop", &no_failover);
    run_step("move --back", &no_failover);
    run_step("resource stop shop", &shop_is_down);
    run_step("resource start shop", &no_failover);
    run_step("maintenance on", "hearth_health{health=\"degraded\"} 1");
    run_step("maintenance off", "hearth_health{health=\"ok\"} 1");
    run_step("node standby web1", "hearth_node_standby{node=\"web1\"} 1");
    run_step("node standby --force web2", &shop_is_down);
    run_step("node online web1", "hearth_health{health=\"degraded\"} 1");
    run_step("node online web2", "hearth_health{health=\"ok\"} 1");

    pair.cluster.run_command("web1", &["stop"]).unwrap();
    expect_alerts(&pair, &[("web1", "hearth_stopped 1"), ("web2", "hearth_node_stopped{node=\"web1\"} 1")], &[]);
    pair.wait_for_metrics("web2", &no_failover);
    pair.cluster.run_command("web2", &["stop"]).unwrap();
    expect_alerts(&pair, &NODES.map(|node| (node, "hearth_stopped 1")), &[]);

    // Starting the daemon clears the planned stop, so a failed start must raise an alert.
    pair.run("web1", &["rm", "/mnt/ha.d/authkeys"]);
    pair.cluster.start("web1").unwrap();
    expect_alerts(&pair, &[("web1", "hearth_stopped 0")], &["HearthDaemonDown"]);
}

#[test]
#[ignore = "needs Chromium: ./run browser"]
fn faults_are_counted_and_raise_alerts() {
    let mut pair = start_pair();
    let failovers = |count: u32| format!("hearth_failovers_total{{group=\"{SHOP_GROUP_ID}\"}} {count}");
    let failed_starts = "hearth_resource_failures_total{resource=\"nginx\",action=\"start\"} 1";

    pair.run("web1", &["touch", "/run/nginx.broken"]);
    pair.run("web1", &["rm", "/run/nginx"]);
    expect_alerts(&pair, &[("web1", &failovers(1)), ("web2", &failovers(1))], &["HearthDegraded"]);

    pair.run("web1", &["rm", "/run/nginx.broken"]);
    pair.cluster.run_command("web1", &["clear"]).unwrap();
    pair.cluster.run_command("web1", &["move", "--back"]).unwrap();
    pair.wait_for_status("web2", "shop is back", |status| {
        status.failures.is_empty() && group_owners(status) == NODES.map(Some)
    });
    expect_alerts(&pair, &NODES.map(|node| (node, failed_starts)), &[]);

    pair.run("web2", &["touch", "/run/pdu.broken"]);
    pair.cut_power("web1");
    pair.wait_for_metrics("web2", "hearth_fences_total{node=\"web1\",result=\"failure\"} 1");
    pair.run("web2", &["rm", "/run/pdu.broken"]);
    pair.wait_for_metrics("web2", "hearth_fences_total{node=\"web1\",result=\"success\"} 1");
    expect_alerts(&pair, &[("web2", &failovers(2))], &["HearthDegraded", "HearthLinkDown"]);

    // The last outage lasted longer than the deadtime of 3 s.
    pair.wait_for_status("web2", "the outage is in the histogram", |status| {
        let mut histograms = status.counters.iter().flat_map(|counters| &counters.outages);
        histograms.any(|histogram| {
            histogram.group == SHOP_GROUP_ID && histogram.count > histogram.buckets[3] && histogram.buckets[3] > 0
        })
    });
}
