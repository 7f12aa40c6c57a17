//! Records measurements: one JSON line for each row in target/cable/figures.jsonl, and the rendered tables in table.md.

use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

/// The measurements for one kind of fault.
pub struct FaultRow {
    /// The description of the fault, which also identifies the row.
    pub fault: String,
    /// The limit for the client's gap, as text.
    pub limit: String,
    /// The client's gap in each conclusive run, in milliseconds.
    pub gaps_ms: Vec<f64>,
    /// The longest time with two owners, in milliseconds.
    pub overlap_ms: f64,
    /// The time between two probes of the observer, in milliseconds.
    pub probe_interval: f64,
    /// The longest stall of the test machine in these runs, in milliseconds.
    pub longest_stall_ms: f64,
    /// The number of runs that a stall made inconclusive.
    pub inconclusive_runs: usize,
}

/// Records a row, replacing an earlier row for the same fault.
pub fn record_fault(row: &FaultRow) {
    let mut gaps_ms = row.gaps_ms.clone();
    gaps_ms.sort_by(f64::total_cmp);
    let median = gaps_ms.get(gaps_ms.len() / 2).copied().unwrap_or(f64::NAN);
    let worst = gaps_ms.last().copied().unwrap_or(f64::NAN);
    write_row(
        "fault",
        &row.fault,
        json!({
            "fault": row.fault, "bound": row.limit, "runs": gaps_ms.len(), "gap_median_ms": median, "gap_worst_ms": worst,
            "two_owners_ms": row.overlap_ms, "step_ms": row.probe_interval, "worst_stall_ms": row.longest_stall_ms, "unjudged": row.inconclusive_runs,
        }),
    );
}

/// Records a measurement together with its upper limit. The measurement depends on the speed of the test machine, so it
/// is only reported and never fails a test.
pub fn record_limit_check(guard: &str, measured: f64, limit: f64) {
    println!("{guard}: {measured:.1}, limit {limit}");
    write_row("guard", guard, json!({ "guard": guard, "measured": measured, "limit": limit }));
}

/// Records the resource usage of an idle node.
pub fn record_idle_cost(node: &str, cost: Value) {
    let mut line = json!({ "idle": node });
    if let (Some(line), Value::Object(cost)) = (line.as_object_mut(), cost) {
        line.extend(cost);
    }
    write_row("idle", node, line);
}

/// Records the CPU time of an idle node in milliseconds per second, and the bytes per second that it receives.
pub fn record_growth(node: &str, cpu: f64, bytes: f64) {
    println!("{node}: {cpu:.2} ms/s for {bytes:.0} bytes/s");
    write_row("growth", node, json!({ "growth": node, "cpu_ms_per_s": cpu, "bytes_per_s": bytes }));
}

/// Records the resource usage for a given number of groups.
pub fn record_group_cost(count: &str, cost: Value) {
    let name = format!("{count:>8}");
    write_row("groups", &name, json!({ "groups": name, "cost": cost }));
}

/// Records how many client requests were lost or answered twice while a group of addresses moved.
pub fn record_requests(requests: usize, moves: usize, lost: usize, twice: usize) {
    println!("{requests} requests during {moves} moves: {lost} lost, {twice} answered twice");
    write_row(
        "requests",
        "all",
        json!({ "requests": "all", "asked": requests, "moves": moves, "lost": lost, "twice": twice }),
    );
}

/// Records how often a healthy pair failed over, and how many of these failovers a stall of the test machine explains.
/// `overlap` is the longest time with two owners and `stall` the longest stall, both in milliseconds.
pub fn record_soak(pair: &str, seconds: u64, [failovers, excused]: [usize; 2], [overlap, stall]: [f64; 2]) {
    println!(
        "{pair}: {failovers} failovers in {seconds} s, {excused} while the machine stood still; two owners {overlap:.1} ms; \
         longest stall {stall:.1} ms"
    );
    let line = json!({
        "soak": pair, "seconds": seconds, "failovers": failovers, "excused": excused, "two_owners_ms": overlap,
        "worst_stall_ms": stall,
    });
    write_row("soak", pair, line);
}

/// Replaces the row whose field `key` equals `name`, or adds it, and renders table.md again.
fn write_row(key: &str, name: &str, line: Value) {
    static LOCK: Mutex<()> = Mutex::new(());
    let _guard = LOCK.lock().unwrap_or_else(PoisonError::into_inner);

    let directory = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("target/cable");
    std::fs::create_dir_all(&directory).unwrap();
    let path = directory.join("figures.jsonl");

    // Deleting table.md, as `./run` does, discards the earlier rows.
    let start_afresh = !directory.join("table.md").exists();
    let old = if start_afresh { String::new() } else { std::fs::read_to_string(&path).unwrap_or_default() };
    let mut lines: Vec<Value> = old.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();

    lines.retain(|old| old[key] != name);
    lines.push(line);
    lines.sort_by_key(|line| line["fault"].as_str().unwrap_or("~").to_owned());

    let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
    std::fs::write(&path, text).unwrap();
    std::fs::write(directory.join("table.md"), render_table(&lines)).unwrap();
}

fn render_table(lines: &[Value]) -> String {
    let format_figure = |line: &Value, key: &str| line[key].as_f64().map_or("-".into(), |value| format!("{value:.1}"));
    let mut text = String::from(
        "# Figures of the last run of tests/namespaces/cable\n\nkeepalive 50 ms, deadtime 500 ms, two networks; a question of the client every 2 ms. \
         Milliseconds. \"Stall\" is how long this machine did not let the measuring threads run, at worst; \"not judged\" are runs \
         repeated because of it.\n\n| fault at the owner | bound | runs | client gap, median | worst | two owners (step) | stall | not judged |\n\
         | --- | --- | --- | --- | --- | --- | --- | --- |\n",
    );

    for line in lines.iter().filter(|line| line["fault"].is_string()) {
        text.push_str(&format!(
            "| {} | {} | {} | {} | {} | {} ({}) | {} | {} |\n",
            line["fault"].as_str().unwrap_or(""),
            line["bound"].as_str().unwrap_or(""),
            line["runs"],
            format_figure(line, "gap_median_ms"),
            format_figure(line, "gap_worst_ms"),
            format_figure(line, "two_owners_ms"),
            format_figure(line, "step_ms"),
            format_figure(line, "worst_stall_ms"),
            line["unjudged"],
        ));
    }

    text.push_str(
        "\n| idle node | CPU ms/s | resident MB | processes | packets/s sent | bytes/s sent |\n| --- | --- | --- | --- | --- | --- |\n",
    );
    for line in lines.iter().filter(|line| line["idle"].is_string()) {
        text.push_str(&format!(
            "| {} | {} | {} | {} | {} | {} |\n",
            line["idle"].as_str().unwrap_or(""),
            format_figure(line, "cpu_ms_per_s"),
            format_figure(line, "resident_mb"),
            line["processes"],
            format_figure(line, "packets_per_s"),
            format_figure(line, "bytes_per_s"),
        ));
    }

    for line in lines.iter().filter(|line| line["requests"].is_string()) {
        let [requests, moves, lost, twice] = ["asked", "moves", "lost", "twice"].map(|key| &line[key]);
        text.push_str(&format!(
            "\n| requests to a group of addresses | planned moves | lost | answered twice |\n| --- | --- | --- | --- |\n\
             | {requests} | {moves} | {lost} | {twice} |\n"
        ));
    }

    text.push_str(&render_limit_checks(lines));
    text.push_str(&render_growth(lines));
    text.push_str(&render_soaks(lines));
    text.push_str(&render_groups(lines));
    text
}

fn render_limit_checks(lines: &[Value]) -> String {
    let mut text = String::from("\n| guard | measured | limit | result |\n| --- | --- | --- | --- |\n");
    for line in lines.iter().filter(|line| line["guard"].is_string()) {
        let [measured, limit] = ["measured", "limit"].map(|key| line[key].as_f64().unwrap_or(f64::NAN));
        let guard = line["guard"].as_str().unwrap_or("");
        let result = if measured <= limit { "met" } else { "MISSED" };
        text.push_str(&format!("| {guard} | {measured:.1} | {limit} | {result} |\n"));
    }
    text
}

fn render_growth(lines: &[Value]) -> String {
    let mut text =
        String::from("\n| node at rest | CPU ms/s | bytes/s received | ns a byte |\n| --- | --- | --- | --- |\n");
    for line in lines.iter().filter(|line| line["growth"].is_string()) {
        let [cpu, bytes] = ["cpu_ms_per_s", "bytes_per_s"].map(|key| line[key].as_f64().unwrap_or(f64::NAN));
        let node = line["growth"].as_str().unwrap_or("");
        text.push_str(&format!("| {node} | {cpu:.1} | {bytes:.0} | {:.0} |\n", cpu * 1e6 / bytes));
    }
    text
}

fn render_soaks(lines: &[Value]) -> String {
    let mut text = String::from(
        "\n| pair on a busy machine | seconds | failovers | of these in a stall | two owners, ms | longest stall, ms |\n\
         | --- | --- | --- | --- | --- | --- |\n",
    );
    for line in lines.iter().filter(|line| line["soak"].is_string()) {
        let [overlap, stall] = ["two_owners_ms", "worst_stall_ms"].map(|key| line[key].as_f64().unwrap_or(f64::NAN));
        let (pair, seconds) = (line["soak"].as_str().unwrap_or(""), &line["seconds"]);
        let (failovers, excused) = (&line["failovers"], &line["excused"]);
        text.push_str(&format!("| {pair} | {seconds} | {failovers} | {excused} | {overlap:.1} | {stall:.1} |\n"));
    }
    text
}

/// Renders the cost of many groups, as `a / b` for the two nodes. Node `a` owns all groups until they move to `b`,
/// which is then powered off.
fn render_groups(lines: &[Value]) -> String {
    let mut text = String::from(
        "\n| groups | start: decisions | at rest, a second: heartbeat thread | whole daemon | standby of all | took | power off | took |\n\
         | --- | --- | --- | --- | --- | --- | --- | --- |\n",
    );

    let mut lines: Vec<&Value> = lines.iter().filter(|line| line["groups"].is_string()).collect();
    lines.sort_by_key(|line| line["groups"].as_str());
    for line in lines {
        let cost = &line["cost"];
        let format_pair = |value: &Value, divisor: f64| {
            let format_node =
                |node: usize| value[node].as_f64().map_or("-".into(), |value| format!("{:.1}", value / divisor));
            format!("{} / {}", format_node(0), format_node(1))
        };

        let seconds = cost["rest_s"].as_f64().unwrap_or(1.0);
        let (start, idle, standby, off) = (&cost["start"], &cost["rest"], &cost["standby"], &cost["off"]);
        text.push_str(&format!(
            "| {} | {} | {} | {} | {} | {:.0} | {:.1} | {:.0} |\n",
            line["groups"].as_str().unwrap_or("").trim(),
            format_pair(&start["decisions_ms"], 1.0),
            format_pair(&idle["heartbeat_ms"], seconds),
            format_pair(&idle["daemon_ms"], seconds),
            format_pair(&standby["decisions_ms"], 1.0),
            standby["took_ms"].as_f64().unwrap_or(f64::NAN),
            off["decisions_ms"].as_f64().unwrap_or(f64::NAN),
            off["took_ms"].as_f64().unwrap_or(f64::NAN),
        ));
    }
    text
}
