//! `hearth apply`, `configure` and `reload` refuse the same likely mistakes.

use crate::apply::{assert_undisturbed, await_groups, edit_config, read_config, run_hearth};
use crate::testbed::{ECHO_PORT, Testbed};
use hearth_lab::{ConfigFiles, now};

/// Harm: the check fails once the old address is gone, and takes its group down on every node.
#[test]
#[ignore = "needs root: ./run test"]
fn an_address_that_a_check_still_tests_is_not_removed() {
    let haresources = "a name::shop 10.77.0.50/24/eth0 10.77.0.51/24/eth0 check::/bin/true::10.77.0.51\n";
    let files = ConfigFiles { haresources: haresources.into(), ..ConfigFiles::default() };
    let testbed = Testbed::new_pair(files, ECHO_PORT).start_all();
    let edited = haresources.replace("10.77.0.51/", "10.77.0.52/");

    edit_config(&testbed, "a", "haresources", |_| edited.clone());
    for command in [&["apply", "--yes"][..], &["reload"]] {
        let message = run_hearth(&testbed, "a", command, 6);
        assert!(message.contains("removes 10.77.0.51, but check::") && message.contains("--force"), "{message}");
    }

    // Once the cluster is running the change, the other nodes only catch up.
    run_hearth(&testbed, "a", &["reload", "--force"], 0);
    testbed.wait_for_status("b", "the cluster has the new address", |status| {
        status.resources.iter().any(|resource| resource.id.starts_with("10.77.0.52/") && resource.state == "started")
    });
    edit_config(&testbed, "b", "haresources", |_| edited);
    run_hearth(&testbed, "b", &["reload"], 0);
}

/// Harm: a typo is distributed to all nodes, and the new service cannot run on any of them.
#[test]
#[ignore = "needs root: ./run test"]
fn a_misspelled_agent_of_a_new_group_is_refused() {
    let script = "#!/bin/sh\ncase $1 in start) touch /run/web;; stop) rm -f /run/web;; status) [ -e /run/web ] || exit 3;; esac\n";
    let crm = "primitive vip IPaddr2 params ip=10.77.0.50 cidr_netmask=24 nic=eth0\nlocation home vip 100: a\n\
               primitive old lsb:webservr meta target-role=Stopped\n";
    let scripts = vec![("webserver".into(), script.into())];
    let files = ConfigFiles { crm: Some(crm.into()), haresources: String::new(), scripts, ..ConfigFiles::default() };
    let testbed = Testbed::new_pair(files, ECHO_PORT);
    ["a", "b"].into_iter().for_each(|node| testbed.cluster.start(node).unwrap());
    testbed.wait_until_served_by("a", now());
    testbed.wait_for_status("a", "both nodes are online", |status| status.nodes.iter().all(|node| node.online));
    let since = now();

    let add = |agent| ["configure", "add", "--yes", "-d", "/mnt/ha.d", "primitive", "web", agent];
    let mut messages = vec![run_hearth(&testbed, "a", &add("lsb:websever"), 6)];
    assert_eq!(["a", "b"].map(|node| read_config(&testbed, node, "resources.crm")), [crm; 2]);
    edit_config(&testbed, "a", "resources.crm", |text| text + "primitive web lsb:websever\n");
    messages.extend([&["apply", "--yes"][..], &["reload"]].map(|command| run_hearth(&testbed, "a", command, 6)));
    for message in messages {
        assert!(message.contains("websever") && message.contains("did you mean `webserver`?"), "{message}");
    }
    assert_undisturbed(&testbed, since);

    // The typo that the files already had blocks nothing.
    edit_config(&testbed, "a", "resources.crm", |_| crm.into());
    run_hearth(&testbed, "a", &add("lsb:webserver"), 0);
    run_hearth(&testbed, "a", &["configure", "remove", "--yes", "-d", "/mnt/ha.d", "old"], 0);
    await_groups(&testbed, "b", 2);
}

/// Harm: an option that the daemon ignores stays in the file, and the operator keeps relying on it.
#[test]
#[ignore = "needs root: ./run test"]
fn a_refused_option_blocks_a_change_until_it_is_removed() {
    let address = |octet| format!("primitive vip{octet} IPaddr2 params ip=10.77.0.{octet} cidr_netmask=24 nic=eth0");
    let crm = Some(format!("{} meta critical=false\nlocation home vip50 100: a\n", address(50)));
    let files = ConfigFiles { crm, haresources: String::new(), ..ConfigFiles::default() };
    let testbed = Testbed::new_pair(files, ECHO_PORT).start_all();
    let add = |octet, code| {
        let definition = address(octet);
        let command = ["configure", "add", "--yes", "-d", "/mnt/ha.d"].into_iter().chain(definition.split(' '));
        run_hearth(&testbed, "a", &Vec::from_iter(command), code)
    };

    let message = add(51, 6);
    assert!(message.contains("`critical=false` is not supported"), "{message}");
    add(50, 0);
    add(51, 0);
    await_groups(&testbed, "b", 2);
}
