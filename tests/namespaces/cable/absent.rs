//! All machines but one start, and a fence device is asked whether that one is on its way (R-MEM-8, R-PAIR-6).

use crate::bench::{ADDRESS_LINE, Bench, DEADTIME, UDP, ms, row};
use hearth_lab::{Files, now};

/// An agent that says what it knows, as those of fence-agents do. `status` exits with `STATUS`: 0 is on, 2 off.
const AGENT: &str = r#"#!/bin/sh
while read -r line; do
    case $line in action=*) action=${line#action=} ;; port=*) port=${line#port=} ;; esac
done
case $action in
metadata) echo "<resource-agent name='fence_lab'><parameters><parameter name='port'/></parameters><actions>
    <action name='on' automatic='0'/><action name='off'/><action name='status'/><action name='monitor'/>
    </actions></resource-agent>" ;;
status) [ "$port" != a ] || exit STATUS ;;
esac
"#;

const THREE: [&str; 3] = ["a", "b", "c"];
const TWO: [&str; 2] = ["a", "b"];

/// All of these have started, at that time, but a.
fn without_a(names: &[&'static str], line: &str, status: &str) -> (Bench, u64) {
    let mut files = Files { haresources: ADDRESS_LINE.into(), ..Files::default() };
    files.ha_cf = files.ha_cf.replace("initdead 2s\n", "");
    let list = names.join(",");
    files.ha_cf.push_str(&format!("stonith_host * /mnt/ha.d/resource.d/fence_lab pcmk_host_list={list}\n{line}\n"));
    files.scripts.push(("fence_lab".into(), AGENT.replace("STATUS", status)));
    let (bench, from) = (Bench::of(names, files, UDP), now());
    names[1..].iter().for_each(|name| bench.cluster.start(name).unwrap());
    (bench, from)
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_machine_that_is_off_is_not_waited_for() {
    let starts = [("two of three", &THREE[..], ""), ("one of two with `wait_for_all no`", &TWO[..], "wait_for_all no")];
    for (who, names, line) in starts {
        row(&format!("37 start of {who}, a device calls the last off: served after"), DEADTIME + ms(1500), || {
            let (bench, from) = without_a(names, line, "2");
            bench.served_by("b", from);
            let sample = bench.sample(from, bench.watch(ms(200)));
            (bench, sample)
        });
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_machine_that_is_on_is_waited_for() {
    for (names, line) in [(&THREE[..], ""), (&TWO[..], "wait_for_all no")] {
        let (bench, from) = without_a(names, line, "0");
        let to = bench.watch(4 * DEADTIME);
        if !bench.observer.owners(from, to).order().is_empty() {
            bench.fail("something is served before the last machine has come");
        }
        bench.cluster.start("a").unwrap();
        bench.served_by("a", from);
    }
}

/// Harm: after a power failure the faster node does not wait the time that was written for the slower one.
#[test]
#[ignore = "needs root: ./run test"]
fn a_written_initdead_is_waited_for_whatever_answers() {
    let tiebreaker = || {
        let mut files = Files { haresources: ADDRESS_LINE.into(), ..Files::default() };
        files.ha_cf = files.ha_cf.replace("initdead 2s", "initdead 4s") + "ping 10.77.0.1\ntiebreaker ping\n";
        let (mut bench, from) = (Bench::of(&TWO, files, UDP), now());
        bench.cluster.lab.power_off("a").unwrap();
        bench.cluster.start("b").unwrap();
        (bench, from)
    };
    let called_off = || without_a(&TWO, "wait_for_all no\ninitdead 4s", "2");
    for start in [&tiebreaker as &dyn Fn() -> (Bench, u64), &called_off] {
        let (bench, from) = start();
        if bench.served_by("b", from) - from < ms(4000) {
            bench.fail("b serves before initdead is over");
        }
    }
}
