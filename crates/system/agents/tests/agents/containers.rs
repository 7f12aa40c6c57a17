//! The shipped scripts `container` and `compose`, with a mock of Docker. tests/namespaces/engines uses the real engines.

use crate::readiness::on_backup;
use crate::support::*;
use hearth_types::OpAction::{Monitor, Probe, Start, Stop};
use hearth_types::{OpAction, OpOutcome, ReadinessError};
use std::fs;
use std::process::Command;

/// Keeps each container in a file, with the fields that the script queries.
const MOCK_DOCKER: &str = r#"#!/bin/sh
cd "$SITE/containers" || exit
echo "$*" >>../calls
change() { edit=$1; shift; for name; do sed -i -E "$edit" "$name"; done; }
start() { change 's/\|(exited|created)\|[0-9]+\|/+|running|0|/' "$@"; }
case "$1 $2" in
"ps "*) ls ;;
"inspect "*) shift 5; cat "$@" </dev/null ;;
"update "*) change 's/\|(always|unless-stopped|on-failure)\|/|no|/' "$3" ;;
"start "*) shift; start "$@" ;;
"stop "*) shift; change 's/\|running\|/|exited|/' "$@" ;;
"image inspect") grep -qxF "$4" ../images ;;
"compose config") cat ../compose.yaml ;;
"compose up") [ "$3" != -d ] || { ! grep -q always ./* && start $(ls | grep -v orphan); } ;;
esac"#;

fn site_with_engine() -> TestSite {
    let mut site = TestSite::new();
    for directory in ["bin", "containers"] {
        fs::create_dir(site.file(directory)).unwrap();
    }
    write_program(&site.file("bin/docker"), MOCK_DOCKER);
    site.scripts.env.insert("PATH".into(), format!("{}:/usr/bin:/bin", site.file("bin").display()));
    site.scripts.env.insert("HA_VARLIB".into(), site.file("").display().to_string());
    site
}

/// Creates or changes a container. `fields` are its state, exit code, health, restart policy and number of ports.
fn set_container(site: &TestSite, name: &str, fields: &str) {
    let line = format!("/{name}|{name}|then|{fields}|False|{name}|/opt/till/compose.yaml\n");
    fs::write(site.file("containers").join(name), line).unwrap();
}

async fn run_project(site: &TestSite, action: OpAction) -> OpOutcome {
    let directory = site.file("").display().to_string();
    site.run(heartbeat_request(action, "compose", &[&directory, "docker"])).await
}

/// Returns a site whose project has started. Its time to settle is over if `is_settled`.
async fn started_project(is_settled: bool) -> TestSite {
    let site = site_with_engine();
    set_container(&site, "web", "created|0||no|1");
    set_container(&site, "worker", "created|0||always|0");
    set_container(&site, "job", "created|0||no|0");
    set_container(&site, "orphan", "exited|137||always|1");
    assert_eq!(run_project(&site, Probe).await, OpOutcome::NotRunning);
    assert_eq!(run_project(&site, Start).await, OpOutcome::Ok);
    let files = fs::read_dir(site.file("")).unwrap().map(|entry| entry.unwrap().path());
    for stamp in files.filter(|path| is_settled && path.extension().is_some_and(|suffix| suffix == "start")) {
        fs::write(stamp, "-60").unwrap();
    }
    site
}

/// Harm: a dead part of a project goes unnoticed; or a finished migration gets the project restarted for ever.
#[tokio::test]
async fn a_project_fails_with_any_container_that_should_be_running() {
    for (name, fields, failure) in [
        ("job", "exited|0|unhealthy|no|0", None),
        ("web", "running|0|starting|no|1", None),
        ("job", "exited|3||no|0", Some("job has exited with 3")),
        ("web", "exited|0||no|1", Some("web has exited with 0")),
        ("worker", "exited|0||no|0", Some("worker has exited with 0")),
        ("web", "running|0|unhealthy|no|1", Some("the health check of web has failed")),
        ("web", "paused|0||no|1", Some("web is paused")),
        ("web", "", Some("web has been removed")),
    ] {
        let site = started_project(true).await;
        match fields {
            "" => fs::remove_file(site.file("containers").join(name)).unwrap(),
            _ => set_container(&site, name, fields),
        }
        match (run_project(&site, Monitor).await, failure) {
            (OpOutcome::Failed { message, .. }, Some(failure)) => assert!(message.contains(failure), "{message}"),
            (outcome, failure) => assert_eq!((outcome, failure), (OpOutcome::Ok, None), "{name} {fields}"),
        }
    }
}

/// Harm: a project fails on every node, because its worker relies on being restarted until the database is listening.
#[tokio::test]
async fn a_container_with_a_restart_policy_may_crash_while_its_project_settles() {
    let site = started_project(false).await;
    set_container(&site, "worker", "exited|1||no|0");
    assert_eq!(run_project(&site, Monitor).await, OpOutcome::Ok);
    assert!(site.read_file("containers/worker").contains("|running|0||no|"));
}

/// Harm: after an upgrade of Hearth, a service whose restart policy it has turned off passes for a finished job.
#[tokio::test]
async fn a_stored_restart_policy_keeps_its_meaning() {
    let site = started_project(true).await;
    let sample = include_str!("../stored/restart-policy");
    assert_eq!(site.read_file("restart-policies/worker"), sample.replace("job", "worker"));
    fs::write(site.file("restart-policies/job"), sample).unwrap();
    set_container(&site, "job", "exited|0||no|0");
    assert!(failure_message(run_project(&site, Monitor).await).contains("job has exited with 0"));
}

/// Harm: half a project runs on a backup node, or counts as the whole one after a takeover.
#[tokio::test]
async fn a_partial_copy_is_found_and_then_stopped_or_completed() {
    for (action, state) in [(Stop, "|exited|0||no|"), (Start, "|running|0||no|")] {
        let site = site_with_engine();
        set_container(&site, "web", "exited|0||no|1");
        set_container(&site, "worker", "running|0||unless-stopped|0");
        assert_eq!(run_project(&site, Probe).await, OpOutcome::Ok);
        assert_eq!(run_project(&site, action).await, OpOutcome::Ok);
        for name in ["containers/web", "containers/worker"] {
            assert!(site.read_file(name).contains(state), "{action}: {}", site.read_file(name));
        }
    }
}

/// Harm: a backup node counts as ready without an image; or never, because of one that the project does not need.
#[tokio::test]
async fn a_node_is_ready_only_with_the_images_of_the_project() {
    let site = site_with_engine();
    let project = "services:\n   # The shop.\n   web:\n      environment:\n         image: logo\n      image: 'till:2'\n   \
        app:\n      image: own\n      build: .\n   debug:\n      profiles: [debug]\n      image: tools\n   \
        db:\n      image: store\nx-unused:\n   old:\n      image: till:1\n";
    fs::write(site.file("compose.yaml"), project).unwrap();
    let test = async |directory| {
        let request = heartbeat_request(Start, "compose", &[&site.file(directory).display().to_string(), "docker"]);
        on_backup(&site, async |context| context.test_resource(&request.resource).await).await
    };
    for (images, missing) in [("store", "till:2"), ("till:2", "store")] {
        fs::write(site.file("images"), images).unwrap();
        let Err(ReadinessError::Failed(reason)) = test("").await else { panic!("{missing} is not missed") };
        assert!(reason.contains(&format!("the image {missing} is missing")), "{reason}");
    }
    fs::write(site.file("images"), "store\ntill:2").unwrap();
    assert_eq!(test("").await, Ok("its images are present"));
    assert!(matches!(test("shared/till").await, Err(ReadinessError::NotTested(_))));
}

/// Harm: the containers of a unit run on both nodes; or those of another unit are stopped with it.
#[test]
fn only_the_containers_that_a_unit_starts_are_stopped_with_it() {
    let in_directory = "project.working_dir=/opt/till\n";
    for (command, filter, stopped) in [
        ("/usr/bin/docker compose up -d --wait-timeout 9", in_directory, "db web"),
        ("/usr/bin/docker-compose -f /opt/till/compose.yaml up -d web", in_directory, "web"),
        ("/usr/bin/docker-compose --file=staging.yaml up -d", in_directory, ""),
        ("/usr/bin/docker compose -p shop up", "project=shop\n", "db web"),
        ("/bin/sh -c cd /opt/a && docker compose pull && docker compose up -d >/dev/null", "dir=/opt/a\n", "db web"),
        ("/usr/bin/docker run -d --name=web.1 till --name db", "name=^/?(web[.]1)$\n", "db web"),
        ("/usr/bin/docker start -a web", "name=^/?(web)$\n", "db web"),
        ("/usr/bin/docker compose exec web backup", "", ""),
        ("/usr/sbin/dockerd -H fd://", "", ""),
    ] {
        let site = site_with_engine();
        let show = format!(
            "case $3 in *Start) echo '{{ path=x ; argv[]={command} ; ignore_errors=no }}' ;; *) echo /opt/till; esac"
        );
        write_program(&site.file("bin/systemctl"), &format!("#!/bin/sh\n{show}\n"));
        set_container(&site, "web", "running|0||always|1");
        set_container(&site, "db", "running|0||on-failure|0");
        let mut script = Command::new(repository_root().join("resources/heartbeat/container"));
        assert!(script.args(["--unit", "till.service", "stop"]).envs(&site.scripts.env).status().unwrap().success());

        let calls = site.read_file("calls");
        assert!(calls.contains(filter) && calls.is_empty() == filter.is_empty(), "{command}: {calls}");
        assert_eq!(calls.lines().find_map(|call| call.strip_prefix("stop ")).unwrap_or_default(), stopped, "{command}");
    }
}
