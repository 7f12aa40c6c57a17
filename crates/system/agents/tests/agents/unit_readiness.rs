//! Readiness tests of systemd units. The mock units have the properties that systemd 252 prints.

use crate::readiness::on_backup;
use crate::support::*;
use crate::units::{site_with_units, unit_request};
use hearth_agents::readiness::ReadinessContext;
use hearth_types::OpAction;
use hearth_types::ReadinessError::Failed;
use std::fs;

/// Returns why web.service with these properties would not start. `DIR` stands for a directory with the file `my app.py`.
async fn find_fault(properties: &str, follows_script: bool) -> Option<String> {
    let site = site_with_units(&[("setup.service", "ActiveState=inactive"), ("sdz.device", "ActiveState=inactive")]);
    let properties = properties.replace("DIR/", &site.file("").display().to_string());
    fs::write(site.file("web.service"), format!("LoadState=loaded\nActiveState=inactive\n{properties}\n")).unwrap();
    fs::write(site.file("my app.py"), "").unwrap();
    ["python3.11", "node"].iter().for_each(|name| write_program(&site.file(name), "#!/bin/sh\n"));

    let spec = unit_request(OpAction::Start, "systemd:web").resource;
    match on_backup(&site, async |context| ReadinessContext { follows_script, ..context }.test_resource(&spec).await)
        .await
    {
        Err(Failed(reason)) => Some(reason),
        _ => None,
    }
}

fn command(property: &str, line: &str) -> String {
    format!("{property}={{ path={} ; argv[]={line} ; ignore_errors=no ; pid=0 }}", line.split(' ').next().unwrap())
}

#[tokio::test]
async fn a_missing_prerequisite_is_found() {
    let start = |line| command("ExecStart", line);
    for properties in [
        "WorkingDirectory=DIR/lost",
        "ReadWritePaths=/ -/optional +DIR/lost",
        "ReadOnlyPaths=DIR/lost",
        "InaccessiblePaths=DIR/lost",
        "BindReadOnlyPaths=DIR/lost:/mnt:rbind",
        "RootDirectory=DIR/lost",
        "SupplementaryGroups=root 4711 lost-group",
        "BindsTo=lost.service",
        "Requires=lost.socket",
        "Requisite=lost.service",
        "StateDirectory=hearth-test\nWorkingDirectory=/var/lib/hearth-test/lost",
        "WorkingDirectory=DIR/shared/app\nReadWritePaths=DIR/lost",
        &start("DIR/python3.11 -u DIR/lost --port 80"),
        &start("/usr/bin/env sh DIR/lost"),
        &format!("WorkingDirectory=DIR/\n{}", start("DIR/node lost.js")),
    ] {
        let fault = find_fault(properties, false).await;
        assert!(fault.as_ref().is_some_and(|reason| reason.contains("lost")), "{properties}: {fault:?}");
    }
    for properties in ["BindsTo=sdz.device", "Requisite=setup.service"] {
        assert!(find_fault(properties, false).await.is_some_and(|reason| reason.contains("not active")));
    }
}

/// Harm: a healthy backup node counts as broken, and a planned move is refused.
#[tokio::test]
async fn a_prerequisite_that_is_optional_or_provided_later_is_no_fault() {
    let start = |line| command("ExecStart", line);
    for properties in [
        "WorkingDirectory=!DIR/lost",
        "WorkingDirectory=~\nUser=root",
        "WorkingDirectory=DIR/shared/app",
        "WorkingDirectory=/run/lost",
        "WorkingDirectory=/lost\nRootDirectory=DIR/",
        "WorkingDirectory=/lost/app\nBindPaths=DIR/:/lost:rbind -/optional:/optional:rbind",
        "WorkingDirectory=/var/lib/lost\nStateDirectory=lost/data",
        "ReadWritePaths=/var/log/lost -DIR/lost -+DIR/lost\nLogsDirectory=other lost",
        "WorkingDirectory=DIR/lost\nWants=setup.service\nAfter=setup.service",
        "Requisite=setup.service\nWants=setup.service",
        &format!("ReadWritePaths=DIR/lost\n{}", command("ExecStartPre", "/bin/mkdir DIR/lost")),
        &format!("{}\n{}", command("ExecStartPre", "/bin/true"), start("/bin/sh DIR/lost")),
        &start("DIR/python3.11 DIR/my app.py --port 80"),
        &start("DIR/python3.11 -m lost.py"),
        &start("DIR/python3.11 /opt/${RELEASE}/app.py"),
        &start("DIR/node DIR/server"),
        &start("/bin/sh -c /lost"),
        &start("/bin/cat /lost"),
        &start("/bin/sh /lost").replace("ignore_errors=no", "ignore_errors=yes"),
    ] {
        assert_eq!(find_fault(properties, false).await, None, "{properties}");
    }
    for properties in
        ["WorkingDirectory=DIR/lost", "BindsTo=sdz.device", "Requires=lost.mount", &start("/bin/sh /lost")]
    {
        assert_eq!(find_fault(properties, true).await, None, "{properties}");
    }
}
