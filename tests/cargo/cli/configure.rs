//! Tests of what `hearth configure` reports and refuses before it changes anything.

use super::daemon::{MockBehavior, MockDaemon};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// Harm: an hour's work in the editor is lost because of one typo.
#[test]
fn edited_file_is_kept_if_the_change_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
    write("ha.cf", "node a b\nbcast eth0\n");
    write("resources.crm", "primitive a Dummy\nprimitive b Dummy\n");

    let edit = |editor: &str, ids: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
        command.env_clear().env("PATH", "/usr/bin:/bin").env("TMPDIR", dir.path()).env("EDITOR", editor);
        let output = command.args(["configure", "edit", "--yes", "-d"]).arg(dir.path()).args(ids).output().unwrap();
        let leftovers = std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path());
        let leftovers = leftovers.filter(|path| path.file_name().unwrap().to_string_lossy().starts_with("resources-"));
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned(), leftovers.collect::<Vec<_>>())
    };

    assert_eq!(edit("true", &[]).2, Vec::<std::path::PathBuf>::new());
    let (code, output, leftovers) = edit("sed -i 's/Dummy/Dummy parms x=1/'", &["b"]);
    let [file] = &leftovers[..] else { panic!("{leftovers:?} were left behind: {output}") };
    assert_eq!(std::fs::read_to_string(file).unwrap(), "primitive b Dummy parms x=1\n");
    assert!(
        code != Some(0) && output.contains(&format!("hearth configure load --update {}", file.display())),
        "{output}"
    );
}

/// Creates a configuration directory for node h1, with `crm` as the content of resources.crm.
fn config_dir(crm: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str, mode| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
    };

    std::fs::create_dir(dir.path().join("resource.d")).unwrap();
    write("resource.d/webserver", "#!/bin/sh\n# status\n", 0o755);
    write("nodeinfo", "h1\n", 0o644);
    write("ha.cf", "node h1 h2\nmcast lo 239.1.2.3 694 1 0\n", 0o644);
    write("authkeys", "auth 1\n1 sha256 of-this-test-alone\n", 0o600);
    write("resources.crm", crm, 0o644);
    dir
}

/// Runs `hearth configure` on `dir`. Returns the exit code, and stdout followed by stderr.
fn run_configure(dir: &Path, socket: &Path, args: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    command.env_clear().env("PATH", "/usr/bin:/bin").env("HEARTH_SOCKET", socket).arg("configure").arg(args[0]);
    let output = command.arg("-d").arg(dir).args(&args[1..]).output().unwrap();
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Harm: an error points to a line of resources.crm, and the operator cannot find it in their own file.
#[test]
fn an_error_has_its_position_in_the_loaded_file() {
    let device = "primitive switch stonith:fence_mock params pcmk_host_list=h2\n";
    let dir = config_dir(device);
    let file = dir.path().join("new.crm");
    for (text, expected) in [
        (format!("{device}primitive a lsb:webserver\nlocation l b 5: h1\n"), "new.crm:3:12: "),
        (device.replace("h2", "h1"), "new.crm:1:1: the fence device switch differs"),
    ] {
        std::fs::write(&file, text).unwrap();
        for command in ["load", "diff"] {
            let (code, output) =
                run_configure(dir.path(), Path::new("/nonexistent"), &[command, file.to_str().unwrap()]);
            assert!(code == Some(6) && output.contains(expected), "{command}: {code:?}: {output}");
        }
    }
}

/// Harm: during an upgrade, operators confirm a change because they are wrongly told that nothing will stop.
#[test]
fn the_plan_is_unknown_if_the_daemon_is_older() {
    let crm = "primitive web lsb:webserver\n";
    let dir = config_dir(crm);
    let new = dir.path().join("new.crm");
    std::fs::write(&new, crm.replace('\n', " meta target-role=Stopped\n")).unwrap();
    let refusal = r#"{"reply":"refused","reason":"unknown variant","help":"the versions differ","quorum":false}"#;
    let daemon = MockDaemon::start(MockBehavior::Replies(vec![refusal.to_owned()]));

    let (code, output) = run_configure(dir.path(), &daemon.socket(), &["diff", new.to_str().unwrap()]);
    let expected = "plan      unknown, so resources may stop or move: the versions differ";
    assert!(code == Some(0) && output.contains(expected), "{code:?}: {output}");
}

/// Harm: a service is restarted with the password `***`, and the real password is lost on all nodes.
#[test]
fn the_output_of_show_loads_without_a_change() {
    let crm = "primitive web lsb:webserver meta note=https://app:hush@db/\nnode h1 attributes token='hush hush'\n";
    let dir = config_dir(crm);
    let (no_socket, file) = (Path::new("/nonexistent"), dir.path().join("shown.crm"));
    let load = |text: &str| {
        std::fs::write(&file, text).unwrap();
        run_configure(dir.path(), no_socket, &["load", "--yes", file.to_str().unwrap()])
    };

    let (_, shown) = run_configure(dir.path(), no_socket, &["show"]);
    assert!(!shown.contains("hush"), "{shown}");
    assert_eq!(load(&shown), (Some(0), "nothing differs: nothing was changed\n".into()));
    let (code, output) = load(&shown.replace("node h1", "node h2"));
    assert!(code == Some(6) && output.contains("shown.crm:2:20: `token` of node h2 is masked"), "{code:?}: {output}");
}

/// Harm: after the move to crm syntax, an unmount kills the processes that the old file protected.
#[test]
fn the_translation_of_haresources_keeps_the_parameters_of_native_agents() {
    let dir = config_dir("");
    let ha_cf = std::fs::read_to_string(dir.path().join("ha.cf")).unwrap();
    let node = ha_cf.split_whitespace().skip_while(|word| *word != "node").nth(1).unwrap();
    let disk =
        "ocf:heartbeat:Filesystem::device=/dev/vdb::directory=/data::force_unmount=no::run_fsck=no::fast_stop=no";
    std::fs::write(dir.path().join("haresources"), format!("{node} 127.0.0.50/8/lo/127.0.0.255 {disk}\n")).unwrap();

    let (code, output) = run_configure(dir.path(), Path::new("/nonexistent"), &["from-haresources"]);
    for expected in [r#"broadcast="127.0.0.255""#, r#"force_unmount="false" run_fsck="no" fast_stop="false""#] {
        assert!(code == Some(0) && output.contains(expected), "{code:?}: {output}");
    }
}

#[test]
fn a_group_of_existing_primitives_can_be_added() {
    let dir = config_dir("primitive a lsb:webserver\nprimitive b lsb:webserver\n");
    let (code, output) =
        run_configure(dir.path(), Path::new("/nonexistent"), &["add", "--yes", "group", "both", "a", "b"]);
    assert!(code != Some(6) && output.contains("hearthd is not running"), "{code:?}: {output}");
}

/// Harm: a part of a CIB is lost on import, and the exit code reports success.
#[test]
fn an_incomplete_translation_fails_and_is_not_loaded() {
    let dir = config_dir("");
    let file = dir.path().join("cib.xml");
    let translate = |section: &str| {
        let resources = "<resources><primitive id='web' class='lsb' type='webserver'/></resources>";
        std::fs::write(&file, format!("<cib><configuration>{resources}\n{section}</configuration></cib>")).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
        let output = command.env_clear().args(["configure", "to-crm"]).arg(&file).output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
    };

    let complete = translate("<alerts><alert id='log' path='/bin/true'/></alerts>");
    assert_eq!(complete, (Some(0), "primitive web lsb:webserver\nalert log /bin/true\n".into(), String::new()));

    let (code, text, errors) = translate("<acls><acl_target id='guest'/></acls>");
    assert!(code == Some(6) && errors.contains("cib.xml:2: `<acl_target id=\"guest\">` is left out"), "{errors}");
    assert!(text.starts_with("# INCOMPLETE: line 2") && text.ends_with("primitive web lsb:webserver\n"), "{text}");

    let (code, output) =
        run_configure(dir.path(), Path::new("/nonexistent"), &["load", "--yes", file.to_str().unwrap()]);
    assert!(code == Some(6) && output.contains("is incomplete"), "{output}");
}

/// Harm: a resource gets a target-role that it can never reach.
#[test]
fn only_a_promotable_clone_can_be_promoted_however_the_role_is_spelled() {
    let dir = config_dir("primitive web lsb:webserver\n");
    for role in ["Promoted", "promoted", "UNPROMOTED"] {
        let (code, output) = run_configure(dir.path(), Path::new("/nonexistent"), &["role", "--yes", "web", role]);
        assert!(code == Some(1) && output.contains("not a promotable clone"), "{role}: {code:?}: {output}");
    }
}
