//! All nodes but one start, and a fence device is queried to find out whether that node is booting (R-MEM-8, R-PAIR-6).

use crate::testbed::{ADDRESS_LINE, DEADTIME, ECHO_PORT, Testbed, measure_fault, ms};
use hearth_lab::{ConfigFiles, now};

/// A fence agent that describes its actions in metadata, like those of fence-agents. For node a, `status` exits with
/// `STATUS`: 0 means on, and 2 means off.
const FENCE_AGENT_SCRIPT: &str = r#"#!/bin/sh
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

const THREE_NODES: [&str; 3] = ["a", "b", "c"];
const TWO_NODES: [&str; 2] = ["a", "b"];

/// Starts the daemons on all hosts except a. Returns the test bed and the start time.
fn start_all_except_a(names: &[&'static str], extra_ha_cf: &str, power_status: &str) -> (Testbed, u64) {
    let mut files = ConfigFiles { haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() };
    files.ha_cf = files.ha_cf.replace("initdead 2s\n", "");
    let host_list = names.join(",");
    files.ha_cf.push_str(&format!(
        "stonith_host * /mnt/ha.d/resource.d/fence_lab pcmk_host_list={host_list}\n{extra_ha_cf}\n"
    ));
    files.scripts.push(("fence_lab".into(), FENCE_AGENT_SCRIPT.replace("STATUS", power_status)));

    let (testbed, from) = (Testbed::new(names, files, ECHO_PORT), now());
    names[1..].iter().for_each(|name| testbed.cluster.start(name).unwrap());
    (testbed, from)
}

#[test]
#[ignore = "needs root: ./run test"]
fn startup_does_not_wait_for_a_node_that_is_powered_off() {
    let cases = [
        ("two of three", &THREE_NODES[..], ""),
        ("one of two with `wait_for_all no`", &TWO_NODES[..], "wait_for_all no"),
    ];
    for (description, names, extra_ha_cf) in cases {
        measure_fault(
            &format!("37 start of {description}, a device calls the last off: served after"),
            DEADTIME + ms(1500),
            || {
                let (testbed, from) = start_all_except_a(names, extra_ha_cf, "2");
                testbed.wait_until_served_by("b", from);
                let sample = testbed.sample(from, testbed.observe_for(ms(200)));
                (testbed, sample)
            },
        );
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn startup_waits_for_a_node_that_is_powered_on() {
    for (names, extra_ha_cf) in [(&THREE_NODES[..], ""), (&TWO_NODES[..], "wait_for_all no")] {
        let (testbed, from) = start_all_except_a(names, extra_ha_cf, "0");
        let to = testbed.observe_for(4 * DEADTIME);
        if !testbed.observer.ownership(from, to).owner_sequence().is_empty() {
            testbed.fail("the address was started before the last node had joined");
        }

        testbed.cluster.start("a").unwrap();
        testbed.wait_until_served_by("a", from);
    }
}

/// Harm: after a power failure, the faster node does not wait for the time that was configured for the slower one.
#[test]
#[ignore = "needs root: ./run test"]
fn explicit_initdead_is_not_shortened_by_a_tiebreaker_or_fence_device() {
    let tiebreaker = || {
        let mut files = ConfigFiles { haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() };
        files.ha_cf = files.ha_cf.replace("initdead 2s", "initdead 4s") + "ping 10.77.0.1\ntiebreaker ping\n";
        let (mut testbed, from) = (Testbed::new(&TWO_NODES, files, ECHO_PORT), now());
        testbed.cluster.lab.power_off("a").unwrap();
        testbed.cluster.start("b").unwrap();
        (testbed, from)
    };

    let reported_off = || start_all_except_a(&TWO_NODES, "wait_for_all no\ninitdead 4s", "2");
    for start in [&tiebreaker as &dyn Fn() -> (Testbed, u64), &reported_off] {
        let (testbed, from) = start();
        if testbed.wait_until_served_by("b", from) - from < ms(4000) {
            testbed.fail("b served the address before initdead had passed");
        }
    }
}
