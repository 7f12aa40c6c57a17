//! The owner's daemon is killed, or somebody tries to remove its address gate.

use crate::apply::read_config;
use crate::testbed::{DEADTIME, ECHO_PORT, MAX_GAP_WITHOUT_OUTAGE, TIMEOUT, Testbed, measure_fault, ms};
use hearth_lab::{ConfigFiles, now, wait_until};
use std::time::Duration;

/// R-LEAVE-2, R-TAKE-4: the lease outlasts the restart, and the running resources are adopted.
#[test]
#[ignore = "needs root: ./run test"]
fn killed_daemon_is_restarted_without_an_outage() {
    measure_fault("14 kill -9 of the daemon, restarted by its supervisor", MAX_GAP_WITHOUT_OUTAGE, || {
        let testbed = Testbed::start_with_address("");
        let old_pids = daemon_pids(&testbed);
        let from = testbed.cluster.lab.kill_daemon("a", false).unwrap();

        let restarted_at = wait_until(TIMEOUT, Duration::from_millis(1), || {
            let running = daemon_pids(&testbed);
            let new_pid = running.iter().find(|pid| !old_pids.contains(pid))?;
            (running.len() == 2).then(|| process_start_time(*new_pid))
        });
        match restarted_at {
            Some(at) if at <= from + ms(200) + testbed.stalls.total_stall_time(from, at.max(from)) => {}
            other => {
                testbed.fail(&format!("not restarted within 200 ms: {:?}", other.map(|at| at.saturating_sub(from))))
            }
        }

        let to = testbed.observe_for(3 * DEADTIME);
        let sample = testbed.sample(from, to);
        if sample.has_moved_from("a") {
            testbed.fail(&format!("a does not keep the address: {:?}", sample.ownership));
        }
        (testbed, sample)
    });
}

/// Harm: the supervisor cannot restart a crashed daemon because of a file's mode, and the peer starts the services a second time.
#[test]
#[ignore = "needs root: ./run test"]
fn killed_daemon_is_restarted_although_every_user_can_write_a_file() {
    use std::os::unix::fs::PermissionsExt;
    let testbed = Testbed::start_with_address("");
    let file = testbed.cluster.lab.host_dir("a").join("ha.d/haresources");
    std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o666)).unwrap();
    testbed.cluster.lab.kill_daemon("a", false).unwrap();
    testbed.wait_for_status("a", "a is back, and warns of the file", |status| {
        status.health == "degraded" && status.summary.contains("would not start again")
    });
}

/// Returns the start time of a process as the kernel recorded it, with a resolution of 10 ms. On a busy machine, the
/// test itself would notice the new process too late.
fn process_start_time(pid: i32) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let ticks = text.rsplit_once(')').unwrap().1.split_whitespace().nth(19).unwrap();
    ms(10 * ticks.parse::<u64>().unwrap())
}

fn daemon_pids(testbed: &Testbed) -> Vec<i32> {
    let processes = testbed.cluster.lab.host("a").unwrap().processes();
    let mut pids: Vec<i32> =
        processes.iter().filter(|process| process.name == "hearthd").map(|process| process.pid).collect();
    pids.sort_unstable();
    pids
}

/// R-TAKE-4: the next daemon waits for the stop script. Otherwise it would adopt the service, which then goes down.
#[test]
#[ignore = "needs root: ./run test"]
fn service_is_started_again_if_the_daemon_is_killed_during_its_stop() {
    let script = "#!/bin/sh\ncase $1 in start) touch /run/db ;;\n\
                  stop) sleep 0.2; echo stopping >>/mnt/ha.d/log; sleep 2; rm -f /run/db ;;\n\
                  *) [ -e /run/db ] && echo running && exit; echo stopped; exit 3 ;; esac\n\
                  echo $1 >>/mnt/ha.d/log\n";
    let (haresources, scripts) = ("a 10.77.0.50/24/eth0 db\n".into(), vec![("db".into(), script.into())]);
    let testbed =
        Testbed::new_pair(ConfigFiles { haresources, scripts, ..ConfigFiles::default() }, ECHO_PORT).start_all();
    let log_when = |is_complete: fn(&str) -> bool| {
        let log = || Some(read_config(&testbed, "a", "log")).filter(|log| is_complete(log));
        wait_until(TIMEOUT, Duration::from_millis(10), log).unwrap_or_else(|| testbed.fail("the script was not called"))
    };

    testbed.run_command("a", &["resource", "restart", "db", "--no-wait"]);
    log_when(|log| log.contains("stopping"));
    testbed.cluster.lab.kill_daemon("a", false).unwrap();

    assert_eq!(log_when(|log| log.matches("start").count() == 2), "start\nstopping\nstop\nstart\n");
    testbed.wait_for_status("a", "nothing has failed", |status| status.health == "ok" && status.failures.is_empty());
}

/// R-LEASE-8: no process renews the address gate, so the kernel closes it when the lease ends.
#[test]
#[ignore = "needs root: ./run test"]
fn address_fails_over_when_daemon_and_supervisor_are_killed() {
    measure_fault("16 kill -9 of daemon and supervisor, never restarted", DEADTIME + ms(100), || {
        let testbed = Testbed::start_with_address("");
        let from = testbed.cluster.lab.kill_daemon("a", true).unwrap();
        testbed.wait_until_served_by("b", from);
        let to = testbed.observe_for(ms(1500));
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

/// R-TAKE-1: the group's service is still running on a node whose kernel responds. With `tiebreaker ping` nothing
/// confirms its stop, so the status shows it as possibly active.
#[test]
#[ignore = "needs root: ./run test"]
fn service_of_a_killed_daemon_is_reported_as_possibly_active() {
    let testbed = Testbed::start_with_group("ping 10.77.0.1\ndeadping 500ms\ntiebreaker ping\n");
    let from = testbed.cluster.lab.kill_daemon("a", true).unwrap();
    testbed.wait_for_status("b", "a is dead, and its service may be active there", |status| {
        let web = status.resources.iter().find(|resource| resource.id.contains("web"));
        status.nodes.iter().any(|node| node.name == "a" && !node.online)
            && web.is_some_and(|web| web.may_be_active.iter().any(|node| node == "a"))
    });
    let ownership = testbed.observer.ownership(from, testbed.observe_for(3 * DEADTIME));
    assert_eq!(ownership.overlap, 0, "{ownership:?}");
}

/// R-LEASE-13: the address gate survives a flush of the nftables ruleset, on the owner and on the standby.
#[test]
#[ignore = "needs root: ./run test"]
fn address_gate_survives_a_flush_of_the_ruleset() {
    measure_fault("15 nft flush ruleset on owner and standby", MAX_GAP_WITHOUT_OUTAGE, || {
        let testbed = Testbed::start_with_address("");
        let from = now();
        for name in ["a", "b"] {
            // nft may report an error for a table that another process owns, which is the intended protection.
            let flushed = testbed.cluster.lab.host(name).unwrap().run(&["nft", "flush", "ruleset"]);
            println!("flush on {name}: {flushed:?}");
        }

        let to = testbed.observe_for(3 * DEADTIME);
        for name in ["a", "b"] {
            let tables = testbed.cluster.lab.host(name).unwrap().run(&["nft", "list", "tables"]).unwrap();
            if !tables.contains("netdev") {
                testbed.fail(&format!("{name} has no gate any more: {tables}"));
            }
        }
        let sample = testbed.sample(from, to);

        // An address that is added to the standby by mistake must not answer.
        testbed.cluster.lab.host("b").unwrap().run(&["ip", "addr", "add", "10.77.0.50/32", "dev", "eth0"]).unwrap();
        let end = testbed.observe_for(ms(300));
        let ownership = testbed.observer.ownership(from, end);
        if ownership.overlap > 0 {
            testbed.fail(&format!("the standby answers: {ownership:?}"));
        }
        (testbed, sample)
    });
}
