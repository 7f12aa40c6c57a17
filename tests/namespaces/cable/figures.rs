//! The table of figures: one JSON line per row in target/cable/figures.jsonl, and all of them in table.md.

use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

/// What one row says.
pub struct Row {
    /// The fault.
    pub fault: String,
    /// Bound of the client's gap, in words.
    pub bound: String,
    /// Client gaps of all runs that could be judged, in milliseconds.
    pub gaps: Vec<f64>,
    /// Longest time with two owners, in milliseconds.
    pub two: f64,
    /// Time between two questions of the observer, in milliseconds.
    pub step: f64,
    /// Worst stall of this machine in these runs, in milliseconds.
    pub stall: f64,
    /// Runs that could not be judged.
    pub unjudged: usize,
}

/// Writes a row, in place of an older one for the same fault.
pub fn record(row: &Row) {
    let mut gaps = row.gaps.clone();
    gaps.sort_by(f64::total_cmp);
    let median = gaps.get(gaps.len() / 2).copied().unwrap_or(f64::NAN);
    let worst = gaps.last().copied().unwrap_or(f64::NAN);
    write(
        "fault",
        &row.fault,
        json!({
            "fault": row.fault, "bound": row.bound, "runs": gaps.len(), "gap_median_ms": median, "gap_worst_ms": worst,
            "two_owners_ms": row.two, "step_ms": row.step, "worst_stall_ms": row.stall, "unjudged": row.unjudged,
        }),
    );
}

/// Writes a figure beside its upper limit. A figure that depends on the machine's speed is shown and fails no test.
pub fn record_guard(guard: &str, measured: f64, limit: f64) {
    println!("{guard}: {measured:.1}, limit {limit}");
    write("guard", guard, json!({ "guard": guard, "measured": measured, "limit": limit }));
}

/// Writes what a node costs while nothing happens.
pub fn record_cost(node: &str, cost: Value) {
    let mut line = json!({ "idle": node });
    if let (Some(line), Value::Object(cost)) = (line.as_object_mut(), cost) {
        line.extend(cost);
    }
    write("idle", node, line);
}

/// Writes what a node at rest costs, in milliseconds a second, and how many bytes its wire brings meanwhile.
pub fn record_growth(node: &str, cpu: f64, bytes: f64) {
    println!("{node}: {cpu:.2} ms/s for {bytes:.0} bytes/s");
    write("growth", node, json!({ "growth": node, "cpu_ms_per_s": cpu, "bytes_per_s": bytes }));
}

/// Writes what so many groups cost.
pub fn record_groups(count: &str, cost: Value) {
    let name = format!("{count:>8}");
    write("groups", &name, json!({ "groups": name, "cost": cost }));
}

/// Writes what became of the requests of clients while a group of addresses moved.
pub fn record_requests(asked: usize, moves: usize, lost: usize, twice: usize) {
    println!("{asked} requests during {moves} moves: {lost} lost, {twice} answered twice");
    write(
        "requests",
        "all",
        json!({ "requests": "all", "asked": asked, "moves": moves, "lost": lost, "twice": twice }),
    );
}

/// Writes how often a pair failed over though nothing had failed, and in how many of these cases the machine stood still; in
/// milliseconds for how long two answered at most, and the longest stall.
pub fn record_soak(pair: &str, seconds: u64, [failovers, excused]: [usize; 2], [two, stall]: [f64; 2]) {
    println!(
        "{pair}: {failovers} failovers in {seconds} s, {excused} while the machine stood still; two owners {two:.1} ms; \
         longest stall {stall:.1} ms"
    );
    let line = json!({
        "soak": pair, "seconds": seconds, "failovers": failovers, "excused": excused, "two_owners_ms": two,
        "worst_stall_ms": stall,
    });
    write("soak", pair, line);
}

fn write(key: &str, name: &str, line: Value) {
    static ONE: Mutex<()> = Mutex::new(());
    let _one = ONE.lock().unwrap_or_else(PoisonError::into_inner);
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("target/cable");
    std::fs::create_dir_all(&folder).unwrap();
    let path = folder.join("figures.jsonl");
    // Whoever takes the table away wants a new one.
    let fresh = !folder.join("table.md").exists();
    let old = if fresh { String::new() } else { std::fs::read_to_string(&path).unwrap_or_default() };
    let mut lines: Vec<Value> = old.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    lines.retain(|old| old[key] != name);
    lines.push(line);
    lines.sort_by_key(|line| line["fault"].as_str().unwrap_or("~").to_owned());
    let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
    std::fs::write(&path, text).unwrap();
    std::fs::write(folder.join("table.md"), table(&lines)).unwrap();
}

fn table(lines: &[Value]) -> String {
    let figure = |line: &Value, key: &str| line[key].as_f64().map_or("-".into(), |value| format!("{value:.1}"));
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
            figure(line, "gap_median_ms"),
            figure(line, "gap_worst_ms"),
            figure(line, "two_owners_ms"),
            figure(line, "step_ms"),
            figure(line, "worst_stall_ms"),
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
            figure(line, "cpu_ms_per_s"),
            figure(line, "resident_mb"),
            line["processes"],
            figure(line, "packets_per_s"),
            figure(line, "bytes_per_s"),
        ));
    }
    for line in lines.iter().filter(|line| line["requests"].is_string()) {
        let [asked, moves, lost, twice] = ["asked", "moves", "lost", "twice"].map(|key| &line[key]);
        text.push_str(&format!(
            "\n| requests to a group of addresses | planned moves | lost | answered twice |\n| --- | --- | --- | --- |\n\
             | {asked} | {moves} | {lost} | {twice} |\n"
        ));
    }
    text.push_str(&guards(lines));
    text.push_str(&growth(lines));
    text.push_str(&soaks(lines));
    text.push_str(&groups(lines));
    text
}

fn guards(lines: &[Value]) -> String {
    let mut text = String::from("\n| guard | measured | limit | result |\n| --- | --- | --- | --- |\n");
    for line in lines.iter().filter(|line| line["guard"].is_string()) {
        let [measured, limit] = ["measured", "limit"].map(|key| line[key].as_f64().unwrap_or(f64::NAN));
        let (guard, result) = (line["guard"].as_str().unwrap_or(""), if measured <= limit { "met" } else { "MISSED" });
        text.push_str(&format!("| {guard} | {measured:.1} | {limit} | {result} |\n"));
    }
    text
}

fn growth(lines: &[Value]) -> String {
    let mut text =
        String::from("\n| node at rest | CPU ms/s | bytes/s received | ns a byte |\n| --- | --- | --- | --- |\n");
    for line in lines.iter().filter(|line| line["growth"].is_string()) {
        let [cpu, bytes] = ["cpu_ms_per_s", "bytes_per_s"].map(|key| line[key].as_f64().unwrap_or(f64::NAN));
        let node = line["growth"].as_str().unwrap_or("");
        text.push_str(&format!("| {node} | {cpu:.1} | {bytes:.0} | {:.0} |\n", cpu * 1e6 / bytes));
    }
    text
}

fn soaks(lines: &[Value]) -> String {
    let mut text = String::from(
        "\n| pair on a busy machine | seconds | failovers | of these in a stall | two owners, ms | longest stall, ms |\n\
         | --- | --- | --- | --- | --- | --- |\n",
    );
    for line in lines.iter().filter(|line| line["soak"].is_string()) {
        let [two, stall] = ["two_owners_ms", "worst_stall_ms"].map(|key| line[key].as_f64().unwrap_or(f64::NAN));
        let (pair, seconds) = (line["soak"].as_str().unwrap_or(""), &line["seconds"]);
        let (failovers, excused) = (&line["failovers"], &line["excused"]);
        text.push_str(&format!("| {pair} | {seconds} | {failovers} | {excused} | {two:.1} | {stall:.1} |\n"));
    }
    text
}

/// Of both nodes, `a / b`: `a` owns all groups until they move to `b`, which is then turned off.
fn groups(lines: &[Value]) -> String {
    let mut text = String::from(
        "\n| groups | start: decisions | at rest, a second: heartbeat thread | whole daemon | standby of all | took | power off | took |\n\
         | --- | --- | --- | --- | --- | --- | --- | --- |\n",
    );
    let mut lines: Vec<&Value> = lines.iter().filter(|line| line["groups"].is_string()).collect();
    lines.sort_by_key(|line| line["groups"].as_str());
    for line in lines {
        let cost = &line["cost"];
        let both = |value: &Value, share: f64| {
            let one = |node: usize| value[node].as_f64().map_or("-".into(), |value| format!("{:.1}", value / share));
            format!("{} / {}", one(0), one(1))
        };
        let seconds = cost["rest_s"].as_f64().unwrap_or(1.0);
        let (start, rest, standby, off) = (&cost["start"], &cost["rest"], &cost["standby"], &cost["off"]);
        text.push_str(&format!(
            "| {} | {} | {} | {} | {} | {:.0} | {:.1} | {:.0} |\n",
            line["groups"].as_str().unwrap_or("").trim(),
            both(&start["decisions_ms"], 1.0),
            both(&rest["heartbeat_ms"], seconds),
            both(&rest["daemon_ms"], seconds),
            both(&standby["decisions_ms"], 1.0),
            standby["took_ms"].as_f64().unwrap_or(f64::NAN),
            off["decisions_ms"].as_f64().unwrap_or(f64::NAN),
            off["took_ms"].as_f64().unwrap_or(f64::NAN),
        ));
    }
    text
}
