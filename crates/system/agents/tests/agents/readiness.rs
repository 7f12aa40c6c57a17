//! Readiness tests: faults that they must find, and healthy backup nodes for which they must not fail.

use crate::support::*;
use hearth_agents::process::procfs::ProcessStat;
use hearth_agents::readiness::{ReadinessContext, is_port_taken, owns_port};
use hearth_net::NetworkSnapshot;
use hearth_types::ReadinessError::{Failed, NotTested};
use hearth_types::{AddressSpec, OpAction, Readiness};
use std::os::unix::fs::{PermissionsExt, symlink};

/// Runs `test` on a node that lacks the mount `shared` and the address 192.0.2.50/24.
pub async fn on_backup<T>(
    site: &TestSite,
    test: impl AsyncFnOnce(ReadinessContext<'_>) -> Readiness<T>,
) -> Readiness<T> {
    let address =
        AddressSpec { ip: [192, 0, 2, 50].into(), prefix: Some(24), interface: None, label: None, broadcast: None };
    let (network, absent_mounts, virtual_ips) = (&NetworkSnapshot::default(), &[site.file("shared")], &[address]);
    test(ReadinessContext {
        scripts: &site.scripts,
        network,
        absent_mounts,
        virtual_ips,
        follows_script: false,
        may_call_agents: true,
    })
    .await
}

#[tokio::test]
async fn a_program_that_cannot_run_is_found() {
    let site = TestSite::new();
    let program = site.file("program");
    for (text, mode, fault) in [
        ("#!/bin/sh -e\n", 0o755, None),
        ("#!/usr/bin/env sh\n", 0o755, None),
        ("true\n", 0o755, None),
        ("#!/bin/sh\n", 0o644, Some("not executable")),
        ("#!/bin/sh\r\n", 0o755, Some("Windows line endings")),
        ("#!/usr/bin/env python1\n", 0o755, Some("python1 is not installed")),
    ] {
        std::fs::write(&program, text).unwrap();
        std::fs::set_permissions(&program, PermissionsExt::from_mode(mode)).unwrap();
        match (on_backup(&site, async |context| context.test_program(&program)).await, fault) {
            (Err(Failed(reason)), Some(fault)) => assert!(reason.contains(fault), "{reason}"),
            (result, fault) => assert_eq!((result, fault), (Ok(()), None)),
        }
    }
}

#[tokio::test]
async fn only_the_shared_disk_and_the_virtual_ip_excuse_a_failure() {
    let site = TestSite::new();
    symlink("shared/etc", site.file("linked")).unwrap();
    symlink("loop", site.file("loop")).unwrap();
    let path = |name| site.file(name).display().to_string();
    for (output, is_excused) in [
        (format!("open() \"{}/nginx.conf\" failed", path("linked")), true),
        (format!("open() \"{}/nginx.conf\" failed", path("shared2")), false),
        (format!("open() \"{}/nginx.conf\" failed", path("loop")), false),
        (format!("Warning: DocumentRoot [{}/www] does not exist\nSyntax error", path("shared")), false),
        ("bind() to 192.0.2.50:80 failed (99: Cannot assign requested address)".into(), true),
        ("bind() to 192.0.2.5:80 failed (99: Cannot assign requested address)".into(), false),
    ] {
        let token = format!("ready::sh::-c::echo '{output}'; exit 1");
        let error = on_backup(&site, async |context| context.test_service(&token).await).await.unwrap_err();
        assert_eq!(matches!(error, NotTested(_)), is_excused, "{output}: {error:?}");
    }
}

/// Harm: a script that restarts its service for any argument is called on the backup node.
#[tokio::test]
async fn a_script_is_tested_without_being_called() {
    let site = TestSite::new();
    site.write_script("sloppy", r#": >"$SITE/called" # validate-all"#);
    let spec = heartbeat_request(OpAction::Start, "sloppy", &[]).resource;
    assert!(on_backup(&site, async |context| context.test_resource(&spec).await).await.is_ok());
    assert!(!site.file("called").exists());
}

/// Tests an OCF agent whose `validate-all` runs `body`.
async fn validate(site: &TestSite, body: &str, args: &[&str]) -> Readiness<&'static str> {
    let script = format!("db_validate_all() {{\n    {body}\n}}\n\ndb_start() {{\n    mkdir $SITE/state\n}}\n");
    site.write_ocf_agent("db", &format!("{script}case $1 in validate-all) db_validate_all;; esac"));
    let spec = heartbeat_request(OpAction::Start, "ocf:site:db", args).resource;
    on_backup(site, async |context| context.test_resource(&spec).await).await
}

/// Harm: a healthy backup node counts as broken because it does not have the virtual IP yet.
#[tokio::test]
async fn an_agent_may_miss_the_virtual_ip_and_its_network() {
    for (argument, output, is_excused) in [
        ("source=192.0.2.50", "Source address 192.0.2.50 appears not to be available.", true),
        ("gateway=192.0.2.1", "Gateway address 192.0.2.1 is unreachable.", true),
        ("port=80", "cannot listen on 192.0.2.50:80", true),
        ("source=192.0.2.50/24", "the address is missing", true),
        ("source=192.0.2.50", "Network device eth9 appears not to be available.", false),
        ("source=192.0.2.50", "Setup problem: couldn't find command: ip", false),
        ("source=192.0.2.50", "/etc/db.conf is missing", false),
        ("gateway=198.51.100.1", "Gateway address 198.51.100.1 is unreachable.", false),
    ] {
        let body = format!("echo \"ocf-exit-reason:{output}\"; exit 5");
        let error = validate(&TestSite::new(), &body, &[argument, "device=eth9"]).await.unwrap_err();
        assert_eq!(matches!(error, NotTested(_)), is_excused, "{argument}: {error:?}");
    }
}

/// Harm: an agent edits the database's configuration on the backup node every ten seconds.
#[tokio::test]
async fn a_validation_that_changes_the_node_is_not_called() {
    for (line, is_called) in [
        ("if ! mkdir -p $SITE/new; then exit 5; fi", false),
        ("[ -e $SITE/none ] && ocf_run chown -R db $SITE/none", false),
        ("sed -i /include/d $SITE/conf", false),
        ("true # mkdir would be wrong here", true),
        ("echo \"please mkdir it\" | sed s/a/b/", true),
    ] {
        let site = TestSite::new();
        let result = validate(&site, &format!(": >$SITE/called\n    {line}"), &[]).await;
        assert_eq!((site.file("called").exists(), result.is_ok()), (is_called, is_called), "{line}: {result:?}");
    }
}

/// Harm: every round of tests leaves another process behind, which may hold the port of the service.
#[tokio::test]
async fn the_children_of_a_test_end_with_it() {
    let children =
        "env -i sleep 600 & echo $! >$SITE/grouped; setsid -f sh -c 'echo $$ >$SITE/detached; exec sleep 600'
        until [ -s $SITE/detached ]; do sleep 0.01; done; : >$SITE/forked";
    let run = async |is_agent, ending| {
        let (site, body) = (TestSite::new(), format!("{children}; {ending}"));
        site.write_script("ready", &body);
        let token = format!("ready::{}", site.dir.path().join("resource.d/ready").display());
        let test = async {
            match is_agent {
                true => validate(&site, &body, &[]).await.map(drop),
                false => on_backup(&site, async |context| context.test_service(&token).await).await,
            }
        };
        tokio::select! {
            result = test => assert_eq!(result.is_ok(), ending == "exit 0", "{result:?}"),
            () = eventually("the test has forked", || site.file("forked").exists()), if ending == "wait # cancelled" => {}
        }
        for name in ["grouped", "detached"] {
            let pid = site.read_file(name).trim().parse().unwrap();
            let has_ended = || ProcessStat::try_read(pid).is_none_or(|stat| !stat.is_alive());
            eventually(&format!("the {name} child ends after `{ending}`"), has_ended).await;
        }
    };
    let run_both = async |ending| tokio::join!(run(true, ending), run(false, ending));
    tokio::join!(run_both("exit 0"), run_both("wait # cancelled"), run_both("wait # timed out"));
}

#[test]
fn a_listener_takes_the_port_only_for_its_address() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    assert!(is_port_taken(address.ip(), address.port()));
    assert!(!is_port_taken([127, 0, 0, 2].into(), address.port()));
}

/// Harm: a port that is taken on the backup node is not reported, because only a worker of HAProxy has the socket.
#[tokio::test]
async fn a_service_owns_the_port_of_its_worker() {
    let site = TestSite::new();
    let worker = "import socket,time; s=socket.create_server((\"127.0.0.1\",0)); print(s.getsockname()[1],flush=True); time.sleep(600)";
    write_program(
        &site.file("master"),
        &format!("#!/bin/sh\npython3 -c '{worker}' >{}\nexit\n", site.file("port").display()),
    );
    site.write_script(
        "proxy",
        &format!("[ $1 != start ] || setsid {} >/dev/null 2>&1 &", site.file("master").display()),
    );
    let request = heartbeat_request(OpAction::Start, "proxy", &[]);
    site.run(request.clone()).await;
    eventually("the worker is listening", || site.read_file("port").ends_with('\n')).await;

    let stranger = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    assert!(owns_port(&site.scripts, &request.resource, site.read_file("port").trim().parse().unwrap()).await);
    assert!(!owns_port(&site.scripts, &request.resource, stranger.local_addr().unwrap().port()).await);
}
