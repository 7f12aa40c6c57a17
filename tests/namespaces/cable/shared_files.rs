//! Tests of `files::`, `hearth sync` and `hearth resource reload` (R-JOIN-8).

use crate::testbed::{ECHO_PORT, Testbed};
use hearth_lab::ConfigFiles;

/// A service that notes the certificate that it has loaded.
const SERVICE: &str = "#!/bin/sh\ncase $1 in\nstart|reload) cat /mnt/site/cert >/run/app ;;\nstop) rm -f /run/app ;;\n\
    status) [ -e /run/app ] && echo running || echo stopped ;;\nesac\n";
/// A test that rejects a typo, and never ends for a file that says so.
const TEST: &str = "#!/bin/sh\n! grep -q hang /mnt/site/main || { touch /run/testing; exec sleep 60; }\n\
    ! grep -q typo /mnt/site/main || { echo 'error: unknown directive' >&2; exit 1; }\n";
const FILES: &str = "mkdir -p /mnt/site/on /mnt/archive; cd /mnt/site; echo good >main; echo first >../archive/1; ln -s ../archive/1 cert; \
    touch -d @1000 main ../archive/1";

fn start_pair() -> Testbed {
    let files = ConfigFiles {
        haresources: "a name::shop 10.77.0.50/24/eth0 app ready::/mnt/ha.d/resource.d/configtest files::/mnt/site/\n"
            .into(),
        scripts: vec![("app".into(), SERVICE.into()), ("configtest".into(), TEST.into())],
        ..ConfigFiles::default()
    };
    let testbed = Testbed::new_pair(files, ECHO_PORT);
    ["a", "b"].into_iter().for_each(|node| run_on(&testbed, node, FILES));
    testbed.start_all()
}

/// Runs a script, which must succeed.
fn run_on(testbed: &Testbed, node: &str, script: &str) {
    testbed.cluster.lab.host(node).unwrap().run(&["sh", "-ec", script]).unwrap();
}

fn assert_command(testbed: &Testbed, node: &str, command: &str, code: i32, text: &str) {
    let output = testbed.cluster.run_hearth(node, &command.split(' ').collect::<Vec<_>>()).unwrap();
    let printed = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    assert!(output.status.code() == Some(code) && printed.contains(text), "{command}: {}: {printed}", output.status);
}

fn wait_for_difference(testbed: &Testbed, text: &str) {
    let status =
        testbed.wait_for_status("a", text, |status| status.health == "degraded" && status.summary.contains(text));
    assert_eq!(status.groups[0].standbys, Some(Vec::new()));
}

/// Starts a copy from a, and waits until b is testing the new files.
fn begin_endless_copy(testbed: &Testbed) {
    let sync = format!("{} sync --yes >/dev/null 2>&1 &", crate::testbed::programs().hearth.display());
    run_on(testbed, "a", &format!("cd /mnt/site; echo hang >main; echo untested >cert; echo x >added; {sync}"));
    run_on(testbed, "b", "timeout 30 sh -c 'until [ -e /run/testing ]; do sleep 0.02; done'");
}

fn wait_until_running_on_b(testbed: &Testbed) {
    let is_running = |group: &hearth_api::GroupView| group.state == "started" && group.node.as_deref() == Some("b");
    testbed.wait_for_status("b", "the failover", |status| is_running(&status.groups[0]));
}

/// Harm: the next move sends the clients to an expired certificate, or to a node that lacks their site.
#[test]
#[ignore = "needs root: ./run test"]
fn a_certificate_and_a_site_of_the_owner_are_missed_and_copied() {
    let testbed = start_pair();
    assert_command(&testbed, "a", "drill --dry-run", 0, "they equal those of the owner");
    assert_command(&testbed, "a", "sync --dry-run", 0, "are equal on b");
    run_on(
        &testbed,
        "a",
        "cd /mnt/site; echo second >../archive/2; ln -sf ../archive/2 cert; echo x >new; ln -s ../new on/new",
    );
    assert_command(&testbed, "a", "move shop", 2, "hearth sync");
    assert_command(&testbed, "a", "drill --dry-run", 1, "/mnt/site/new exists only on a");
    wait_for_difference(&testbed, "/mnt/site/cert is newer on a");
    assert_command(&testbed, "b", "sync --yes", 2, "is newer on a");
    assert_command(&testbed, "a", "sync", 1, "a copy replaces the link on b");

    assert_command(&testbed, "a", "sync --yes", 0, "/mnt/state/replaced-files/");
    run_on(&testbed, "b", "cd /mnt/site; grep second cert; grep first ../archive/1; test -L on/new; grep x on/new");
    assert_command(&testbed, "b", "resource reload shop", 0, "app was reloaded on a");
    run_on(&testbed, "a", "grep second /run/app");
    run_on(&testbed, "b", "test ! -e /run/app");
    assert_command(&testbed, "a", "move shop", 0, "is running on b");
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_broken_file_and_a_full_disk_leave_the_old_files() {
    let testbed = start_pair();
    run_on(&testbed, "a", "cd /mnt/site; echo typo >main; echo x >added");
    assert_command(&testbed, "a", "sync --yes", 2, "unknown directive");
    let is_unchanged = "cd /mnt/site; grep good main; test \"$(ls -A | xargs)\" = 'cert main on'";
    run_on(&testbed, "b", is_unchanged);

    run_on(&testbed, "b", &format!("mount -t tmpfs -o size=64k,mode=755 tmpfs /mnt/site; {FILES}"));
    run_on(&testbed, "a", "cd /mnt/site; echo better >main; head -c 200000 /dev/urandom >wide");
    assert_command(&testbed, "a", "sync --yes", 2, "No space left on device");
    run_on(&testbed, "b", is_unchanged);
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_copy_deletes_and_overwrites_only_when_asked() {
    let testbed = start_pair();
    run_on(&testbed, "b", "cd /mnt/site; echo mine >extra; echo better >main");
    assert_command(&testbed, "a", "sync --yes --delete", 2, "main is newer on b");
    run_on(&testbed, "a", "mkdir /mnt/site/tls; echo key >/mnt/site/tls/key");
    assert_command(&testbed, "a", "sync --yes --only /mnt/site/tls/key", 0, "has the new files");
    run_on(&testbed, "b", "cd /mnt/site; grep better main; grep key tls/key");
    assert_command(&testbed, "a", "sync --yes --force", 1, "--delete");
    run_on(&testbed, "b", "cd /mnt/site; grep good main; grep mine extra");
    assert_command(&testbed, "a", "sync --yes --delete", 0, "kept in");
    run_on(
        &testbed,
        "b",
        "test ! -e /mnt/site/extra; cd /mnt/state/replaced-files; grep better */mnt/site/main; grep mine */mnt/site/extra",
    );
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_node_that_loses_power_during_a_copy_returns_with_its_old_files_and_still_takes_over() {
    let mut testbed = start_pair();
    begin_endless_copy(&testbed);
    testbed.cluster.lab.power_off("b").unwrap();
    testbed.wait_for_status("a", "b is lost", |status| status.quorum && !status.nodes[1].online);
    assert_command(&testbed, "a", "sync --yes", 1, "b is offline");

    testbed.cluster.lab.power_on("b").unwrap();
    testbed.cluster.start("b").unwrap();
    wait_for_difference(&testbed, "/mnt/site/main is newer on a");
    run_on(&testbed, "b", "cd /mnt/site; grep good main; test \"$(ls -A | xargs)\" = 'cert main on'");
    testbed.cluster.lab.power_off("a").unwrap();
    wait_until_running_on_b(&testbed);
}

/// Harm: the owner dies during a copy, and the backup node starts the service with files that have passed no test.
#[test]
#[ignore = "needs root: ./run test"]
fn a_failover_during_a_copy_starts_the_service_with_the_old_files() {
    let mut testbed = start_pair();
    begin_endless_copy(&testbed);
    testbed.cluster.lab.power_off("a").unwrap();
    wait_until_running_on_b(&testbed);
    run_on(&testbed, "b", "grep first /run/app");
}
