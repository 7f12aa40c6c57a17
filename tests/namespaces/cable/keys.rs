//! Fence devices that take from a machine its right to the disks, and not its power: it must have been let in before.

use crate::bench::{Bench, PATIENCE, WEB_UDP, programs};
use hearth_lab::{Cluster, Files, wait_until};
use std::path::Path;
use std::time::Duration;

/// An agent that gives keys and takes them away, as `fence_scsi` does: where the machine has none it says that all is well.
fn agent(keys: &Path) -> String {
    format!(
        r#"#!/bin/sh
while read -r line; do
    case $line in action=*) action=${{line#action=}} ;; plug=*) machine=${{line#plug=}} ;; esac
done
cd {} || exit 1
case $action in
metadata)
    echo '<resource-agent name="fence_keys"><parameters><parameter name="plug" required="1"/></parameters><actions>
        <action name="on" on_target="1" automatic="1"/><action name="off"/><action name="status"/>
        <action name="monitor"/></actions></resource-agent>' ;;
on) sleep 0.3; [ "$machine" = "$(uname -n)" ] && : >"$machine" ;;
off) rm -f "$machine" ;;
status) [ -e "$machine" ] || exit 2 ;;
esac
"#,
        keys.display()
    )
}

/// R-PAIR-1: each machine has its key before it starts anything that needs it, and then it can be taken away.
#[test]
#[ignore = "needs root: ./run test"]
fn a_machine_that_was_let_in_to_its_disks_can_be_shut_out() {
    let mut files = Files { haresources: "a 10.77.0.50/24/eth0 web\n".into(), ..Files::default() };
    let mut bench = Bench::cold(files.clone(), WEB_UDP);
    let keys = bench.cluster.lab.disk().join("keys");
    std::fs::create_dir(&keys).unwrap();
    let script = Cluster::service_script(&programs().helper, WEB_UDP, 80);
    let needs = format!("start) [ -e {}/$(uname -n) ] || exit 1; runs", keys.display());
    files.scripts =
        vec![("web".into(), script.replacen("start) runs", &needs, 1)), ("fence_keys".into(), agent(&keys))];
    files.ha_cf.push_str("timeout fence 2s\nstonith_host * /mnt/ha.d/resource.d/fence_keys pcmk_host_list=a,b\n");
    for name in ["a", "b"] {
        bench.cluster.write(name, &files).unwrap();
    }
    bench.files = files;
    let mut bench = bench.warm();
    let has_key = |name: &str| keys.join(name).exists();
    assert!(has_key("a") && has_key("b"), "somebody has no key");
    let from = bench.cluster.lab.power_off("a").unwrap();
    bench.served_by("b", from);
    assert!(!has_key("a"), "b serves, and a still has its key");
    bench.cluster.lab.power_on("a").unwrap();
    bench.cluster.start("a").unwrap();
    if wait_until(PATIENCE, Duration::from_millis(20), || has_key("a").then_some(())).is_none() {
        bench.fail("a is back without a key");
    }
}
