//! A resource of a group fails to start, fails to stop, or dies (R-TAKE-8).

use crate::testbed::{ECHO_PORT, Testbed, WEB_UDP_PORT, measure_fault, ms, programs};
use hearth_lab::{Cluster, ConfigFiles, now};
use nix::sys::signal::Signal;

/// Starts a pair whose service script fails `operation` on a host where `/run/fails` exists.
fn start_pair(operation: &str) -> Testbed {
    let script = Cluster::service_script(&programs().helper, WEB_UDP_PORT, 80);
    let failure_check = format!("#!/bin/sh\n[ \"$1\" != {operation} ] || [ ! -e /run/fails ] || exit 1\n");
    let script = script.replacen("#!/bin/sh\n", &failure_check, 1);
    let files = ConfigFiles {
        haresources: "a 10.77.0.50/24/eth0 web\n".into(),
        scripts: vec![("web".into(), script)],
        ..ConfigFiles::default()
    };
    Testbed::new_pair(files, WEB_UDP_PORT).start_all()
}

fn make_operation_fail_on_a(testbed: &Testbed) {
    testbed.cluster.lab.host("a").unwrap().run(&["touch", "/run/fails"]).unwrap();
}

#[test]
#[ignore = "needs root: ./run test"]
fn group_runs_on_the_next_node_after_a_failed_start() {
    measure_fault("24 a member fails to start: the next node has it", ms(1000), || {
        let testbed = start_pair("start");
        make_operation_fail_on_a(&testbed);
        testbed.run_command("a", &["move", "--from", "a"]);
        testbed.wait_until_settled("b");

        let from = now();
        // The command reports the failure. This test checks only which node serves afterwards.
        let output = testbed.cluster.run_hearth("b", &["move", "--back"]).unwrap();
        println!("failback: {} {}", output.status, String::from_utf8_lossy(&output.stderr).trim());
        testbed.wait_for_status("b", "the failure is shown, and b serves", |status| {
            status.failures.iter().any(|failure| failure.node == "a" && failure.action == "start")
                && status.groups.iter().all(|group| group.state == "started" && group.node.as_deref() == Some("b"))
        });

        let to = testbed.observe_for(ms(500));
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

/// When the script's stop fails, its processes get SIGTERM and then SIGKILL. The group moves once none of them is left.
#[test]
#[ignore = "needs root: ./run test"]
fn processes_are_killed_and_the_group_moves_after_a_failed_stop() {
    measure_fault("25 a member fails to stop: its processes are ended, the next node has it", ms(5000), || {
        let testbed = start_pair("stop");
        make_operation_fail_on_a(&testbed);
        let service = service_pid_on_a(&testbed).unwrap();
        let from = testbed.run_command("a", &["move", "--from", "a"]);
        testbed.wait_until_settled("b");
        if service_pid_on_a(&testbed) == Some(service) {
            testbed.fail("the service still runs on a");
        }
        let sample = testbed.sample(from, now());
        (testbed, sample)
    });
}

/// Returns the PID of the service on a.
fn service_pid_on_a(testbed: &Testbed) -> Option<i32> {
    let processes = testbed.cluster.lab.host("a").unwrap().processes();
    processes.iter().find(|process| process.command.contains("serve")).map(|process| process.pid)
}

/// The script keeps reporting that the resource is running, whatever the daemon tries. The peer must not start the
/// resource, and must show the failure.
#[test]
#[ignore = "needs root: ./run test"]
fn resource_that_cannot_be_stopped_does_not_start_elsewhere() {
    let script = "#!/bin/sh\ncase $1 in\nstart) touch /run/stuck ;;\nstop) exit 1 ;;\n\
                  status) if [ -e /run/stuck ]; then echo running; else echo stopped; exit 3; fi ;;\nesac\n";
    let files = ConfigFiles {
        haresources: "a 10.77.0.50/24/eth0 stuck\n".into(),
        scripts: vec![("stuck".into(), script.into())],
        ..ConfigFiles::default()
    };
    let testbed = Testbed::new_pair(files, ECHO_PORT).start_all();

    let from = now();
    let output = testbed.cluster.run_hearth("a", &["move", "--from", "a", "--no-wait"]).unwrap();
    println!("move: {} {}", output.status, String::from_utf8_lossy(&output.stderr).trim());
    testbed.wait_for_status("b", "the failed stop is shown, and the member may be active on a", |status| {
        let stuck = status.resources.iter().find(|resource| resource.id.contains("stuck"));
        status.failures.iter().any(|failure| failure.node == "a" && failure.action == "stop")
            && stuck.is_some_and(|stuck| stuck.may_be_active == ["a"])
    });

    let to = testbed.observe_for(ms(1000));
    let not_started_on_b = testbed.cluster.lab.host("b").unwrap().run(&["sh", "-c", "[ ! -e /run/stuck ]"]);
    let ownership = testbed.observer.ownership(from, to);
    if not_started_on_b.is_err() || ownership.overlap > 0 {
        testbed.fail(&format!("b started what may be active on a: {ownership:?}"));
    }
}

/// Harm: a service dies, and every client is refused for ten seconds until the next monitor. The limit allows for the 2
/// s between two starts.
#[test]
#[ignore = "needs root: ./run test"]
fn crashed_service_is_restarted_at_once() {
    measure_fault("68 a service dies: it is started again, not at the next monitor", ms(3000), || {
        let testbed = start_pair("none");
        let host = testbed.cluster.lab.host("a").unwrap();
        let processes = host.processes();
        let service = processes.iter().find(|process| process.command.contains("serve")).unwrap();

        let from = now();
        host.signal(service, Signal::SIGKILL).unwrap();
        testbed.wait_for_status("a", "another process serves", |_| {
            service_pid_on_a(&testbed).is_some_and(|pid| pid != service.pid)
        });
        let to = testbed.observe_for(ms(500));
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}
