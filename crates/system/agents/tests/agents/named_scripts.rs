//! The `script` lines of ha.cf: their arguments, their users, and when they cannot run.

use crate::support::*;
use hearth_agents::named_script::{NamedScripts, run_hook};
use hearth_agents::node_check::run_check_once;
use hearth_types::named_script::{NamedScript, ScriptArgument};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a line of the script `shop` that runs a new program with this body.
fn line(site: &TestSite, program: &str, body: &str, arguments: &[&str]) -> NamedScript {
    site.write_script(program, body);
    NamedScript {
        name: "shop".into(),
        user: Some("root".into()),
        program: site.dir.path().join("resource.d").join(program).display().to_string(),
        arguments: arguments.iter().map(|text| ScriptArgument::Text((*text).into())).collect(),
        ..NamedScript::default()
    }
}

async fn check(site: &mut TestSite, line: &NamedScript) -> Result<(), String> {
    site.scripts.named = NamedScripts::new(vec![line.clone()], false);
    run_check_once(&site.scripts, "needs::script:shop", TIMEOUT).await.map_err(|error| format!("{error:#}"))
}

/// Harm: a check finds the shell that runs it, or a shell changes its arguments, and a dead service keeps the address.
#[tokio::test]
async fn a_check_is_a_direct_child_and_gets_its_arguments_unchanged() {
    let mut site = TestSite::new();
    let line = line(&site, "probe", r#"printf '[%s]' "$@" "$PPID" >"$SITE/out"; exit 3"#, &["a&b", "$x", "c d", ">e"]);
    let error = check(&mut site, &line).await.unwrap_err();
    assert!(error.ends_with("probe exited with 3"), "{error}");
    assert_eq!(site.read_file("out"), format!("[a&b][$x][c d][>e][{}]", std::process::id()));
}

/// Harm: a script that keepalived ran without privileges runs as root.
#[tokio::test]
#[ignore = "needs root: ./run test"]
async fn a_check_runs_as_its_user_and_group() {
    let mut site = TestSite::new();
    let arguments =
        ["-c", "echo error: $(id -un) $(id -G) $HOME; exit 1"].map(|text| ScriptArgument::Text(text.into()));
    let (user, group) = (Some("daemon".into()), Some("bin".into()));
    let line = NamedScript {
        name: "shop".into(),
        program: "sh".into(),
        arguments: arguments.into(),
        user,
        group,
        ..NamedScript::default()
    };

    let home = nix::unistd::User::from_name("daemon").unwrap().unwrap().dir;
    let gid = nix::unistd::Group::from_name("bin").unwrap().unwrap().gid;
    let error = check(&mut site, &line).await.unwrap_err();
    assert!(error.ends_with(&format!("daemon {gid} {}", home.display())), "{error}");
}

/// Harm: whoever can edit a script that keepalived had disabled becomes root; or a node that was never tested takes the address.
#[tokio::test]
async fn a_check_that_cannot_run_fails() {
    let mut site = TestSite::new();
    let failing = line(&site, "probe", "touch \"$SITE/ran\"; exit 1", &[]);
    std::fs::set_permissions(site.dir.path().join("resource.d"), std::fs::Permissions::from_mode(0o777)).unwrap();
    let broken = |name: &str, text: &str, mode| {
        std::fs::write(site.file(name), text).unwrap();
        std::fs::set_permissions(site.file(name), std::fs::Permissions::from_mode(mode)).unwrap();
        NamedScript { program: site.file(name).display().to_string(), ..failing.clone() }
    };

    for (line, reason) in [
        (broken("unmarked", "#!/bin/sh\n", 0o644), "not executable"),
        (broken("orphan", "#!/no/such/shell\n", 0o755), "orphan"),
        (NamedScript { is_secure: true, ..failing.clone() }, "users other than root"),
        (NamedScript { user: Some("no-such-user".into()), ..failing.clone() }, "there is no user"),
        (NamedScript { program: "no-such-program".into(), ..failing.clone() }, "is missing"),
    ] {
        assert!(check(&mut site, &line).await.is_err_and(|error| error.contains(reason)), "{reason}");
    }
    assert!(!site.file("ran").exists());

    let trusted = NamedScript { is_secure: true, program: "false".into(), ..failing };
    assert_eq!(check(&mut site, &trusted).await, Err("false exited with 1".into()));
}

/// Harm: a script that waits for a replica to catch up is killed before it promotes that replica.
#[tokio::test]
async fn a_hook_runs_the_lines_of_its_state_and_never_kills_one() {
    let mut site = TestSite::new();
    let slow = line(&site, "slow", r#"until [ -e "$SITE/go" ]; do sleep 0.05; done; touch "$SITE/promoted""#, &[]);
    let mut any = line(&site, "any", r#"echo "$*" >>"$SITE/calls"; exit 1"#, &["INSTANCE"]);
    any.arguments.extend([ScriptArgument::State, ScriptArgument::Priority]);
    let lines = vec![NamedScript { state: Some("MASTER".into()), ..slow }, any];
    site.scripts.named = NamedScripts::new(lines, false);

    run_hook(&site.scripts, "shop", ("BACKUP", 90), TIMEOUT).await;
    assert_eq!(site.read_file("calls"), "INSTANCE BACKUP 90\n");
    run_hook(&site.scripts, "shop", ("MASTER", 98), Duration::from_millis(50)).await;
    eventually("the second line has run", || site.read_file("calls").ends_with("INSTANCE MASTER 98\n")).await;

    std::fs::write(site.file("go"), "").unwrap();
    eventually("the slow line has finished", || site.file("promoted").exists()).await;
}
