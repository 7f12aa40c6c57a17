//! Fence devices that revoke a node's access to the disks instead of cutting its power. The node must have been
//! unfenced first.

use crate::testbed::{TIMEOUT, Testbed, WEB_UDP_PORT, programs};
use hearth_lab::{Cluster, ConfigFiles, wait_until};
use std::path::Path;
use std::time::Duration;

/// Returns a fence agent that registers and removes keys, like `fence_scsi`. It reports success when it fences a node
/// that has no key.
fn disk_key_fence_agent(keys: &Path) -> String {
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

/// R-PAIR-1: each node registers its key before it starts anything that needs the disks, so that fencing can remove the
/// key later.
#[test]
#[ignore = "needs root: ./run test"]
fn nodes_are_unfenced_before_starting_resources_and_lose_their_key_when_fenced() {
    let mut files = ConfigFiles { haresources: "a 10.77.0.50/24/eth0 web\n".into(), ..ConfigFiles::default() };
    let mut testbed = Testbed::new_pair(files.clone(), WEB_UDP_PORT);
    let keys = testbed.cluster.lab.root_dir().join("keys");
    std::fs::create_dir(&keys).unwrap();

    let script = Cluster::service_script(&programs().helper, WEB_UDP_PORT, 80);
    let guarded_start = format!("start) [ -e {}/$(uname -n) ] || exit 1; runs", keys.display());
    files.scripts = vec![
        ("web".into(), script.replacen("start) runs", &guarded_start, 1)),
        ("fence_keys".into(), disk_key_fence_agent(&keys)),
    ];
    files.ha_cf.push_str("timeout fence 2s\nstonith_host * /mnt/ha.d/resource.d/fence_keys pcmk_host_list=a,b\n");

    for name in ["a", "b"] {
        testbed.cluster.write_config(name, &files).unwrap();
    }
    testbed.files = files;
    let mut testbed = testbed.start_all();

    let has_key = |name: &str| keys.join(name).exists();
    assert!(has_key("a") && has_key("b"), "a node has no key");

    let from = testbed.cluster.lab.power_off("a").unwrap();
    testbed.wait_until_served_by("b", from);
    assert!(!has_key("a"), "b serves, and a still has its key");

    testbed.cluster.lab.power_on("a").unwrap();
    testbed.cluster.start("a").unwrap();
    if wait_until(TIMEOUT, Duration::from_millis(20), || has_key("a").then_some(())).is_none() {
        testbed.fail("a rejoined without a key");
    }
}
