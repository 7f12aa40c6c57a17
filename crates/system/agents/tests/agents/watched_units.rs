//! Units whose processes are watched. systemd is queried when a process exits, instead of every ten seconds.

use crate::support::*;
use hearth_agents::cancel::Cancel;
use hearth_agents::process::cgroup::Cgroup;
use hearth_types::{AgentClass, OpAction, OpOutcome, OpRequest, ResourceKind};
use nix::unistd::Pid;
use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

const MOCK_SYSTEMCTL: &str = r#"echo asked >>"$SITE/asked"; echo Id=web.service; cat "$SITE/unit""#;

fn monitor_request() -> OpRequest {
    let mut spec = resource_spec(AgentClass::Heartbeat, "systemd:web", &[], ResourceKind::Script);
    spec.monitor = Some(Duration::from_secs(10));
    op_request(OpAction::Monitor, spec)
}

/// Harm: monitoring a hundred units wastes a tenth of a core, or a unit that has exited counts as running for a minute.
#[tokio::test]
#[ignore = "needs root: ./run test"]
async fn systemd_is_rarely_queried_for_a_running_unit() {
    let mut site = TestSite::new();
    let tools = site.file("bin");
    fs::create_dir(&tools).expect("a directory");
    site.write_script("systemctl", &format!("SITE='{}'; {MOCK_SYSTEMCTL}", site.file("").display()));
    fs::copy(site.dir.path().join("resource.d/systemctl"), tools.join("systemctl")).expect("a program");
    site.scripts.systemd_dir = tools.clone();
    site.scripts.env.insert("PATH".into(), format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", tools.display()));

    let mut service = Command::new("sleep").arg("600").env("HEARTH_DIR", site.dir.path()).spawn().expect("sleep");
    let group = Cgroup::for_resource("watched", &site.dir.path().display().to_string()).expect("control groups");
    group.add_process(Pid::from_raw(service.id() as i32)).expect("a group");
    let groups = fs::read_to_string(format!("/proc/{}/cgroup", service.id())).expect("its groups");
    let cgroup_path =
        groups.lines().filter_map(|line| line.splitn(3, ':').nth(2)).find(|path| path.contains("/hearth-"));
    let unit = |state: &str| {
        format!(
            "LoadState=loaded\nActiveState={state}\nControlGroup={}\n",
            cgroup_path.expect("a Hearth control group")
        )
    };
    fs::write(site.file("unit"), unit("active")).expect("a unit");

    let (exit_tx, mut exit_rx) = tokio::sync::mpsc::unbounded_channel();
    let agents = site.agents().with_exit_callback(Arc::new(move |resource| drop(exit_tx.send(resource))));
    let query_count = || site.read_file("asked").lines().count();
    let deadline = Instant::now() + Duration::from_secs(10);
    loop {
        let before = query_count();
        assert_eq!(agents.run(monitor_request(), Cancel::never()).await.outcome, OpOutcome::Ok);
        if before > 0 && query_count() == before {
            break;
        }
        assert!(Instant::now() < deadline, "systemd is queried at every monitor");
        tokio::task::yield_now().await;
    }

    fs::write(site.file("unit"), unit("failed")).expect("a unit");
    service.kill().and_then(|()| service.wait()).expect("the service is killed");
    let event = tokio::time::timeout(Duration::from_secs(5), exit_rx.recv()).await;
    assert!(event.expect("the exit is reported in time").is_some());
    let error = failure_message(agents.run(monitor_request(), Cancel::never()).await.outcome);
    assert!(error.contains("web.service failed"), "{error}");
    group.remove();
}
