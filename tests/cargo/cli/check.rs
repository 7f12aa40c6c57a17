//! `hearth check` over real folders: the interface `lo` is on every machine, and `nodeinfo` names the node.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};

const HA_CF: &str = "keepalive 200ms\ndeadtime 2\ninitdead 10\nmcast lo 239.0.0.1 694 1 0\nnode h1\nnode h2\n";

fn folder(ha_cf: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str, mode: u32| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, PermissionsExt::from_mode(mode)).unwrap();
    };
    write("ha.cf", ha_cf, 0o644);
    write("haresources", "h1 IPaddr2::127.0.0.50/8/lo\n", 0o644);
    write("authkeys", "auth 1\n1 sha256 a-key-that-is-long-enough-to-be-one\n", 0o600);
    write("nodeinfo", "h1\n", 0o644);
    folder
}

fn check(folder: &Path) -> Output {
    Command::new(env!("CARGO_BIN_EXE_hearth")).env_clear().args(["check", "-d"]).arg(folder).output().unwrap()
}

#[test]
fn files_in_order_are_said_to_be_with_what_they_promise() {
    let folder = folder(HA_CF);
    let output = check(folder.path());
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{said}{}", String::from_utf8_lossy(&output.stderr));
    for words in ["is valid", "Not fenced: ", "deadtime                 2s", "= 1.1s to spare", "at most 2.1 s"] {
        assert!(said.contains(words), "no `{words}` in {said}");
    }
    assert!(!said.contains("a-key-that-is-long"), "{said}");
}

/// Harm: a script that knows no `status` is kept by start and stop alone, and who wrote it learns that at night.
#[test]
fn a_script_without_status_is_named() {
    let folder = folder(HA_CF);
    let scripts = folder.path().join("resource.d");
    std::fs::create_dir(&scripts).unwrap();
    for (name, text) in [("mute", "case $1 in start) ;; esac"), ("good", "case $1 in status) echo running ;; esac")] {
        std::fs::write(scripts.join(name), format!("#!/bin/sh\n{text}\n")).unwrap();
        std::fs::set_permissions(scripts.join(name), PermissionsExt::from_mode(0o755)).unwrap();
    }
    std::fs::write(folder.path().join("haresources"), "h1 mute good\n").unwrap();
    let output = check(folder.path());
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{said}{}", String::from_utf8_lossy(&output.stderr));
    assert!(said.contains("resource.d/mute has no `status`") && !said.contains("resource.d/good"), "{said}");
}

/// Harm: a line of ha.cf makes another machine the witness than the one that is meant, and nobody sees it.
/// Harm: the password of a database stands on the screen, because its name is the argument before it.
#[test]
fn a_password_is_shown_among_the_arguments_of_a_script() {
    let folder = folder(HA_CF);
    std::fs::write(folder.path().join("haresources"), "h1 db::-u::root::-p::not-for-all\n").unwrap();
    for json in [false, true] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
        command.env_clear().args(["check", "-d"]).arg(folder.path()).args(json.then_some("--json"));
        let output = command.output().unwrap();
        let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        assert!(said.contains("-u root -p ***") && !said.contains("not-for-all"), "{said}");
    }
}

#[test]
fn which_machine_is_the_witness_is_said() {
    let folder = folder(&format!("{HA_CF}witness h3\nalert /bin/true night@example.org\n"));
    let output = check(folder.path());
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{said}{}", String::from_utf8_lossy(&output.stderr));
    assert!(said.contains("this is h1: [ h1 h2 ], and h3 as a witness, which votes but runs no resources"), "{said}");
    assert!(said.contains("alerts are sent to: /bin/true night@example.org"), "{said}");
}

#[test]
fn what_a_takeover_takes_is_told_step_by_step_and_the_pause_that_was_asked_for_is_borne() {
    // R-LEASE-10, R-LEASE-6: of these 1.5 s the takeover itself has 0.1 s.
    let two = HA_CF.replace("keepalive 200ms\n", "").replace("deadtime 2\n", "max_outage 1500ms\nworst_pause 600ms\n");
    let folder = folder(&format!("{two}watchdog /dev/watchdog 5s\n"));
    let output = check(folder.path());
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{said}{}", String::from_utf8_lossy(&output.stderr));
    for words in [
        "takeover: 1.4 s to detect (deadtime) + at most 100 ms to agree + no fencing + ",
        "longest tolerated freeze: 600 ms",
        "self-fence: /dev/watchdog resets this node 5.0 s after it was last fed",
        "has 4.5 s to stop",
    ] {
        assert!(said.contains(words), "no `{words}` in {said}");
    }
}

/// R-PAIR-4: what a fence program could not do at night is said before, and no device is asked for it.
#[test]
fn a_fence_program_that_cannot_switch_off_is_named_beforehand() {
    let folder = folder(HA_CF);
    let program = folder.path().join("fence_test");
    let manual = |actions: &str| {
        format!(
            "#!/bin/sh\n[ \"$1 $2\" = '-o metadata' ] || {{ echo asked >>{}/asked; exit 1; }}\necho '<resource-agent name=\"x\">\
             <parameters><parameter name=\"ip\" required=\"1\"/></parameters><actions>{actions}</actions></resource-agent>'\n",
            folder.path().display()
        )
    };
    let device = format!("stonith_host * {} pcmk_host_list=h1,h2\n", program.display());
    std::fs::write(folder.path().join("ha.cf"), format!("{HA_CF}{device}")).unwrap();
    for (actions, words) in [
        ("<action name=\"monitor\"/>", "would NOT fence h2: the agent supports neither off nor reboot"),
        ("<action name=\"off\"/><action name=\"reboot\"/>", "for h2: the agent requires the parameter `ip`"),
    ] {
        std::fs::write(&program, manual(actions)).unwrap();
        std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
        let said = String::from_utf8_lossy(&check(folder.path()).stdout).into_owned();
        assert!(said.contains(words), "no `{words}` in {said}");
    }
    assert!(!folder.path().join("asked").exists(), "a check gives orders to a fence device");
}

/// R-PAIR-6. Harm: nobody is told what the line gives up, or to confirm what needs no word of theirs.
#[test]
fn a_lone_start_is_named_with_its_risk() {
    for (line, starts_alone) in [("wait_for_all no", true), ("wait_for_all yes", false)] {
        let folder = folder(&format!("{HA_CF}{line}\n"));
        let program = folder.path().join("fence_test");
        std::fs::write(&program, "#!/bin/sh\n").unwrap();
        std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
        let crm = format!("primitive board stonith:{} params pcmk_host_list=\"h1 h2\"\n", program.display());
        std::fs::write(folder.path().join("resources.crm"), crm).unwrap();
        let output = check(folder.path());
        let said = String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(output.status.code(), Some(0), "{said}{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(said.contains("even if the peer has newer data"), starts_alone, "{said}");
        assert_eq!(said.contains("only one comes up"), !starts_alone, "{said}");
    }
}

/// R-PAIR-1: who is turned off by what is told level by level, and a takeover is reckoned with every order of them.
#[test]
fn devices_that_must_all_work_are_named_together() {
    let folder = folder(&format!("{HA_CF}timeout fence 3\n"));
    let program = folder.path().join("fence_test");
    std::fs::write(&program, "#!/bin/sh\n").unwrap();
    std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
    let device =
        |name: &str| format!("primitive {name} stonith:{} params pcmk_host_list=\"h1 h2\"\n", program.display());
    let levels = "fencing_topology h1: left,right board h2: board\n";
    let crm = format!("{}{}{}{levels}", device("left"), device("right"), device("board"));
    std::fs::write(folder.path().join("resources.crm"), crm).unwrap();
    let output = check(folder.path());
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{said}{}", String::from_utf8_lossy(&output.stderr));
    for words in [
        "h1: left and right (all are switched off, then on again), then board\n",
        "h2: board\n",
        // Three orders of 3 s, twice, and a deadtime more.
        "at most 20.0 s to fence",
    ] {
        assert!(said.contains(words), "no `{words}` in {said}");
    }
}

#[test]
fn what_a_self_fence_is_for_and_what_not_is_said() {
    // R-LEASE-6
    let said = said_with(HA_CF, "self_fence reboot\n");
    for words in [
        "self-fence: this node resets itself 10.0 s (only virtual IPs need to be stopped) after losing the right",
        "only covers a failed stop. If the kernel crashes, or hearthd dies, hangs or is frozen, the node is not reset",
        "Other nodes never rely on self_fence for a failover",
    ] {
        assert!(said.contains(words), "no `{words}` in {said}");
    }
    // Whether it could be done depends on the machine on which this test runs.
    let refused = hearth_runtime::self_fence_refusal();
    assert_eq!(said.contains("NOT available on this node"), refused.is_some(), "{refused:?}: {said}");
    assert!(!said_with(HA_CF, "").contains("self-fence"));
}

fn said_with(ha_cf: &str, more: &str) -> String {
    let folder = folder(&format!("{ha_cf}{more}"));
    let output = check(folder.path());
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{said}{}", String::from_utf8_lossy(&output.stderr));
    said
}

#[test]
fn every_error_is_shown_and_the_exit_code_is_6() {
    let folder = folder(&HA_CF.replace("keepalive", "keepalvie").replace("deadtime 2", "deadtime soon"));
    let output = check(folder.path());
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(6), "{said}");
    for words in ["keepalvie", "soon", "ha.cf:1:1", "ha.cf:2:10"] {
        assert!(said.contains(words), "no `{words}` in {said}");
    }
    assert!(String::from_utf8_lossy(&output.stderr).contains("2 errors in "), "{output:?}");
}

#[test]
fn a_folder_without_files_is_a_configuration_error() {
    let folder = tempfile::tempdir().unwrap();
    assert_eq!(check(&folder.path().join("nowhere")).status.code(), Some(6));
}

#[test]
fn a_file_that_cannot_be_read_is_named() {
    let folder = folder(HA_CF);
    let path = folder.path().join("haresources");
    std::fs::remove_file(&path).unwrap();
    std::fs::create_dir(&path).unwrap();
    let output = check(folder.path());
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(6), "{said}");
    assert!(said.contains(&format!("cannot read {}", path.display())) && said.contains("-d DIR"), "{said}");
}

fn write(folder: &tempfile::TempDir, name: &str, text: &str) {
    std::fs::write(folder.path().join(name), text).unwrap();
}

/// Harm: files mean something else than their author thinks, and are said to be in order.
#[test]
fn what_was_understood_is_shown_and_no_secret_with_it() {
    let folder = folder(&format!("{HA_CF}ping 192.0.2.254\nauto_failback on\n"));
    let program = folder.path().join("fence_test");
    std::fs::write(&program, "#!/bin/sh\n").unwrap();
    std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
    let device =
        format!("stonith_host * {} ip=192.0.2.9 password='top hat' pcmk_host_map=H1:3;H2:4\n", program.display());
    write(&folder, "ha.cf", &format!("{HA_CF}ping 192.0.2.254\nauto_failback on\n{device}"));
    write(&folder, "haresources", "h2 127.0.0.50/8/lo Filesystem::tmpfs::/srv::tmpfs\n");
    let output = check(folder.path());
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{said}{}", String::from_utf8_lossy(&output.stderr));
    for words in [
        "  * mcast lo 239.0.0.1 694 1 0\n",
        "  * 192.0.2.254\n",
        "  * on h2, else h1; moves back when its preferred node is online again\n",
        "address 127.0.0.50 on lo\n",
        "mounts tmpfs at /srv, tmpfs\n",
        "for h1 (3), h2 (4): ",
        " ip=192.0.2.9 password=***\n",
    ] {
        assert!(said.contains(words), "no `{words}` in {said}");
    }
    assert!(!said.contains("top hat"), "{said}");
}

/// Harm: two seconds are promised, and a day later nobody serves.
#[test]
fn a_takeover_that_will_not_happen_is_not_promised() {
    let killed = |ha_cf: &str, groups: &str| {
        let folder = folder(ha_cf);
        write(&folder, "haresources", groups);
        let output = check(folder.path());
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        said.lines()
            .filter(|line| line.contains("killed for good") || line.contains("frozen or"))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    let (address, mount) = ("h1 127.0.0.50/8/lo\n", "h2 127.0.0.51/8/lo Filesystem::tmpfs::/srv::tmpfs\n");
    let only = killed(HA_CF, address);
    assert!(only.len() == 1 && only[0].ends_with("at most 2.1 s"), "{only:?}");
    let none = killed(HA_CF, mount);
    assert!(none.len() == 1 && none[0].contains("no failover") && !none[0].contains("at most"), "{none:?}");
    let both = killed(HA_CF, &format!("{address}{mount}"));
    assert!(both.len() == 2 && both[0].ends_with("at most 2.1 s (127.0.0.50/8/lo)"), "{both:?}");
    assert!(both[1].contains("no failover") && both[1].ends_with("(127.0.0.51/8/lo)"), "{both:?}");
    let refused = killed(&format!("{HA_CF}unfenced_takeover no\n"), address);
    assert!(refused.len() == 1 && refused[0].contains("until an operator confirms"), "{refused:?}");
    // R-TAKE-2: the kernel may pet the watchdog of a daemon that died once more. 1.05 x (1.6 s + 2 x 10 s) + 1 s
    let reset = killed(&format!("{HA_CF}node h3\nwatchdog /dev/watchdog 10s\n"), mount);
    assert!(reset.len() == 1 && reset[0].contains("about 23.7 s"), "{reset:?}");
}

/// Harm: after an upgrade, a built-in resource takes the place of a site's script, or the daemon refuses the files.
#[test]
fn a_site_script_runs_in_place_of_a_built_in_resource_of_its_name() {
    let described = |word: &str, script: &str, file: &str| {
        let folder = folder(HA_CF);
        let path = folder.path().join("resource.d").join(word.split("::").next().unwrap());
        std::fs::create_dir(path.parent().unwrap()).unwrap();
        std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).unwrap();
        std::fs::write(folder.path().join(file), "").unwrap();
        std::fs::write(folder.path().join("haresources"), format!("h1 127.0.0.50/8/lo {word}\n")).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
        let output = command.env_clear().args(["check", "--json", "-d"]).arg(folder.path()).output().unwrap();
        let json: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        let resources = json["groups"][0]["resources"].as_array().unwrap().iter();
        (
            resources.map(|it| it["does"].as_str().unwrap().to_owned()).collect::<Vec<_>>(),
            json["directors"] != serde_json::json!([]),
        )
    };
    for word in ["balance", "balance::web", "ldirectord", "LVSSyncDaemonSwap::master"] {
        let script = format!("heartbeat script {}", word.replace("::", " "));
        assert_eq!(
            described(word, "status", "ldirectord.cf"),
            (vec!["address 127.0.0.50 on lo".to_owned(), script], false)
        );
    }
    assert!(described("balance::web", "status", "web.balance").1);
    assert!(described("ldirectord", "# Author: Horms <horms@verge.net.au>", "ldirectord.cf").1, "the packaged script");
}

/// Harm: `check` names another node than the one on which the daemon starts a resource, or promises an impossible takeover.
#[test]
fn resources_of_a_crm_file_are_described_by_their_constraints() {
    let folder = folder(HA_CF);
    let crm = "primitive home systemd:a\nlocation l1 home 200: h2\n\
               primitive sticky systemd:b meta resource-stickiness=500\nlocation l2 sticky 10: h2\n\
               primitive follower systemd:c\ncolocation c inf: follower home\n\
               primitive pinned systemd:d\nlocation l3 pinned -inf: h1\n\
               primitive off systemd:e meta target-role=Stopped\n\
               primitive probed systemd:f\nlocation l4 probed rule -inf: not_defined reachable\n\
               property default-action-timeout=90s\n";
    std::fs::write(folder.path().join("resources.crm"), crm).unwrap();
    std::fs::write(folder.path().join("haresources"), "").unwrap();
    let said = String::from_utf8_lossy(&check(folder.path()).stdout).into_owned();
    for words in [
        "home: on h2, else h1; moves back when h2 returns",
        "sticky: on h2, else h1; does not move back when h2 returns",
        "follower: on h2, else h1",
        "pinned: on h2, else nowhere",
        "no other node is allowed to run the group (pinned)",
        "at most 90.0 s to start the resources",
        "off: stopped by the configuration",
        "probed: on a node that depends on",
    ] {
        assert!(said.contains(words), "no `{words}` in {said}");
    }
    assert!(!said.contains("auto_failback") && !said.contains("haresources"), "{said}");
}
