//! Units whose processes are watched: systemd is asked when one ends, and not every ten seconds.

use crate::support::*;
use hearth_agents::cancel::Cancel;
use hearth_agents::process::group::Group;
use hearth_types::{AgentClass, OpAction, OpOutcome, OpRequest, ResourceKind};
use nix::unistd::Pid;
use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

const SYSTEMCTL: &str = r#"echo asked >>"$SITE/asked"; echo Id=web.service; cat "$SITE/unit""#;

fn monitor() -> OpRequest {
    let mut spec = resource(AgentClass::Heartbeat, "systemd:web", &[], ResourceKind::Script);
    spec.monitor = Some(Duration::from_secs(10));
    order(OpAction::Monitor, spec)
}

/// Harm: a hundred units cost a tenth of a core, for nothing; or one that has ended counts as running for a minute.
#[tokio::test]
#[ignore = "needs root: ./run test"]
async fn systemd_is_asked_for_a_unit_that_runs_only_now_and_then() {
    let mut site = Site::new();
    let tools = site.file("bin");
    fs::create_dir(&tools).expect("a directory");
    site.script("systemctl", &format!("SITE='{}'; {SYSTEMCTL}", site.file("").display()));
    fs::copy(site.dir.path().join("resource.d/systemctl"), tools.join("systemctl")).expect("a program");
    site.scripts.systemd = tools.clone();
    site.scripts.env.insert("PATH".into(), format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", tools.display()));
    let mut service = Command::new("sleep").arg("600").env("HEARTH_DIR", site.dir.path()).spawn().expect("sleep");
    let group = Group::of("watched", &site.dir.path().display().to_string()).expect("control groups");
    group.take(Pid::from_raw(service.id() as i32)).expect("a group");
    let groups = fs::read_to_string(format!("/proc/{}/cgroup", service.id())).expect("its groups");
    let place = groups.lines().filter_map(|line| line.splitn(3, ':').nth(2)).find(|path| path.contains("/hearth-"));
    let unit = |state: &str| format!("LoadState=loaded\nActiveState={state}\nControlGroup={}\n", place.expect("ours"));
    fs::write(site.file("unit"), unit("active")).expect("a unit");
    let (tell, mut told) = tokio::sync::mpsc::unbounded_channel();
    let agents = site.agents().telling(Arc::new(move |resource| drop(tell.send(resource))));
    let asked = || site.content("asked").lines().count();
    let until = Instant::now() + Duration::from_secs(10);
    loop {
        let before = asked();
        assert_eq!(agents.run(monitor(), Cancel::never()).await.outcome, OpOutcome::Ok);
        if before > 0 && asked() == before {
            break;
        }
        assert!(Instant::now() < until, "it is asked each time");
        tokio::task::yield_now().await;
    }
    fs::write(site.file("unit"), unit("failed")).expect("a unit");
    service.kill().and_then(|()| service.wait()).expect("its end");
    let word = tokio::time::timeout(Duration::from_secs(5), told.recv()).await;
    assert!(word.expect("a word in time").is_some());
    let said = message(agents.run(monitor(), Cancel::never()).await.outcome);
    assert!(said.contains("web.service failed"), "{said}");
    group.remove();
}
