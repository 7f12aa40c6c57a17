//! Tests of a mount whose helper program outlives the daemon that ran it. Needs root and e2fsprogs.

use crate::mounts::*;
use crate::namespaces::run_in_namespaces;
use crate::support::*;
use hearth_agents::cancel::Cancel;
use hearth_agents::filesystem::{self, Mount};
use hearth_agents::process::procfs::ProcessStat;
use hearth_types::{OpAction, OpOutcome};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

const TEST: &str = "mount_adoption::a_helper_of_the_previous_daemon_is_awaited_or_ended";

async fn run_action(dir: &Path, action: OpAction, timeout: Duration) -> OpOutcome {
    let device = std::fs::read_to_string(dir.join("device")).expect("a file");
    let mount = Mount::new(&device, &dir.join("here").display().to_string(), "auto", "");
    filesystem::run(&mount, action, timeout, &mut Cancel::never(), &mut None).await
}

/// Replaces `helper` in this namespace with a script that waits for the file `finish`, and then runs the real program.
fn delay_helper(dir: &Path, helper: &str) {
    let (folder, name) = (dir.display(), helper.rsplit('/').next().expect("a name"));
    let script = format!(
        "#!/bin/sh\necho $$ >{folder}/pid\nwhile [ -d {folder} ] && [ ! -e {folder}/finish ]; do sleep 0.02; done\n\
         exec {folder}/real-{name} \"$@\" >/dev/null 2>&1\n"
    );
    write_program(&dir.join(name), &script);
    assert!(run_shell(&format!("cp {helper} {folder}/real-{name} && mount --bind {folder}/{name} {helper}")));
}

/// Begins a start in another process, and kills that process while it waits for the helper. Returns the helper's pid.
async fn kill_daemon_during_start(dir: &Path) -> i32 {
    assert!(run_shell(&format!("cd {} && rm -f pid finish", dir.display())));
    let mut daemon = Command::new(std::env::current_exe().expect("this program"))
        .args(["--exact", TEST, "--include-ignored"])
        .env("HEARTH_FIRST_DAEMON", dir)
        .stdin(Stdio::null())
        .spawn()
        .expect("a first daemon");
    let is_noted = format!("cd {} && [ -s pid ] && grep -qs \" $(cat pid) \" mounts/*.call", dir.display());
    eventually("the helper to be noted", || run_shell(&is_noted)).await;
    daemon.kill().expect("a signal");
    daemon.wait().expect("the daemon's exit status");
    std::fs::read_to_string(dir.join("pid")).expect("a file").trim().parse().expect("a pid")
}

/// Harm: the next daemon reports a stopped file system, and another node mounts the disk while this node still writes to it.
#[test]
#[ignore = "needs root: ./run test"]
fn a_helper_of_the_previous_daemon_is_awaited_or_ended() {
    run_in_namespaces(&["--mount", "--propagation", "private"], || (), async {
        let (short, long) = (Duration::from_millis(300), Duration::from_secs(60));
        if let Some(dir) = std::env::var_os("HEARTH_FIRST_DAEMON") {
            filesystem::set_run_dir(dir.as_ref());
            panic!("the start has ended: {:?}", run_action(dir.as_ref(), OpAction::Start, long).await);
        }
        let site = TestSite::new();
        let dir = site.dir.path();
        filesystem::set_run_dir(dir);
        let disk = LoopDisk::new(&site.file("disk"));
        assert!(run_shell(&format!("mkfs.ext2 -qF {}", disk.0)));
        std::fs::write(dir.join("device"), &disk.0).expect("a file");

        for (helper, state_afterwards) in [("/sbin/fsck", OpOutcome::NotRunning), ("/bin/mount", OpOutcome::Ok)] {
            delay_helper(dir, helper);
            let pid = kill_daemon_during_start(dir).await;
            let message = failure_message(run_action(dir, OpAction::Probe, short).await);
            assert!(message.contains(&format!("is still running (pid {pid})")), "{helper}: {message}");
            assert_eq!(run_action(dir, OpAction::Stop, long).await, OpOutcome::Ok, "{helper}");
            assert!(!ProcessStat::try_read(pid).is_some_and(|stat| stat.is_alive()), "{helper}");

            kill_daemon_during_start(dir).await;
            let finish = async { std::fs::write(dir.join("finish"), "").expect("a file") };
            assert_eq!(tokio::join!(run_action(dir, OpAction::Probe, long), finish).0, state_afterwards, "{helper}");
            assert_eq!(run_action(dir, OpAction::Stop, long).await, OpOutcome::Ok, "{helper}");
            assert!(is_disk_free(&disk.0) && run_shell(&format!("umount {helper}")), "{helper}");
        }
    });
}
