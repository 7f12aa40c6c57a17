//! Other machines by an ssh that stays on this one: `--node`, and the list of clusters.

use super::daemon::{Daemon, Script, replies};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};

/// `ssh [OPTION...] -- HOST COMMAND`: HOST `dead` is not reached, `frozen` never answers, all others are this machine.
const SSH: &str = "#!/bin/sh\nuntil [ \"$1\" = -- ]; do shift; done\nhost=$2\nshift 2\n\
                   [ \"$host\" != dead ] || { echo 'No route to host' >&2; exit 255; }\n\
                   [ \"$host\" != frozen ] || exec sleep 600\nexec sh -c \"$*\"\n";

fn hearth(folder: &Path, daemon: &Daemon, words: &[&str]) -> Output {
    let ssh = folder.join("ssh");
    std::fs::write(&ssh, SSH).expect("a script");
    std::fs::set_permissions(&ssh, PermissionsExt::from_mode(0o755)).expect("a program");
    let program = Path::new(env!("CARGO_BIN_EXE_hearth"));
    let path = format!("{}:/usr/bin:/bin", program.parent().expect("a folder").display());
    let mut command = Command::new(program);
    command.args(words).env_clear().env("PATH", path).env("TZ", "UTC0").env("HEARTH_SSH", ssh);
    command.env("HEARTH_SOCKET", daemon.socket()).output().expect("hearth runs")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn a_command_on_another_node_says_and_exits_what_it_does_there() {
    let folder = tempfile::tempdir().expect("a folder");
    let daemon = Daemon::start(Script::Answers(replies("healthy")));
    let there = hearth(folder.path(), &daemon, &["--node", "web2", "status"]);
    let daemon = Daemon::start(Script::Answers(replies("healthy")));
    let here = hearth(folder.path(), &daemon, &["status"]);
    assert_eq!((text(&there.stdout), there.status.code()), (text(&here.stdout), Some(0)), "{}", text(&there.stderr));
    let nobody = hearth(folder.path(), &Daemon::start(Script::Absent), &["status", "--node=web2"]);
    assert_eq!(nobody.status.code(), Some(4), "{}", text(&nobody.stderr));
    let option = hearth(folder.path(), &Daemon::start(Script::Absent), &["--node=-oProxyCommand=x", "status"]);
    assert_eq!(option.status.code(), Some(3), "{}", text(&option.stderr));
}

/// Harm: the table of all clusters waits for minutes for the one machine that has just died.
#[test]
fn of_many_clusters_the_worst_comes_first_whoever_is_silent() {
    let folder = tempfile::tempdir().expect("a folder");
    let list = folder.path().join("clusters");
    std::fs::write(&list, "# all of ours\nshop frozen dead web2\nmail dead\n").expect("a list");
    let daemon = Daemon::start(Script::Answers(replies("healthy")));
    let words = ["status", "--all-clusters", "--exit-code", "--clusters", list.to_str().expect("UTF-8")];
    let output = hearth(folder.path(), &daemon, &words);
    let lines: Vec<String> = text(&output.stdout).lines().map(str::to_owned).collect();
    assert!(
        matches!(&lines[..], [mail, shop] if mail.starts_with("mail  unknown ") && shop.starts_with("shop  ok ")),
        "{lines:?}"
    );
    assert!(lines[0].contains("No route to host"), "{lines:?}");
    assert_eq!(output.status.code(), Some(2));
}

/// Runs `hearth` with an ssh that prints the remote command, or runs a remote script in the given directory.
fn with_local_ssh(folder: &Path, script: &str, words: &[&str]) -> Output {
    let ssh = folder.join("ssh");
    std::fs::write(&ssh, format!("#!/bin/sh\n{script}\n")).expect("a script");
    std::fs::set_permissions(&ssh, PermissionsExt::from_mode(0o755)).expect("a program");
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    command.args(words).env_clear().env("PATH", "/usr/bin:/bin").env("HEARTH_SSH", ssh);
    command.env("HEARTH_SOCKET", folder.join("none")).current_dir(folder).output().expect("hearth runs")
}

#[test]
fn only_the_node_option_of_hearth_is_removed_from_a_remote_command() {
    let folder = tempfile::tempdir().expect("a folder");
    for (typed, sent) in [
        ("--node a lvs roll -- up --node=b --node c", "lvs roll -- up --node=b --node c"),
        ("lvs roll --node=a -- up --node", "lvs roll -- up --node"),
        ("configure add primitive p x --node b --yes", "configure add --yes primitive p x"),
        ("--node a configure add -- primitive p x --node b", "configure add -- primitive p x --node b"),
        ("--node a status --node b", "status"),
    ] {
        let words: Vec<&str> = typed.split(' ').collect();
        let output = with_local_ssh(folder.path(), "for word; do :; done; echo \"$word\"", &words);
        assert_eq!(text(&output.stdout), format!("hearth {sent}\n"), "{}", text(&output.stderr));
    }
}

/// Harm: a host name from an inventory runs as a command on every new node.
#[test]
fn a_host_name_is_not_run_by_the_remote_shell() {
    let folder = tempfile::tempdir().expect("a folder");
    let words = ["setup", "web1", "$(>executed)", "--address", "192.0.2.50"];
    // The stand-ins keep the script from resolving names, and its output is dropped so that the setup ends there.
    let script = "{ echo 'getent() { echo \"$*\" >>resolved; }; hearth() { false; }'; cat; } | sh >/dev/null";
    with_local_ssh(folder.path(), script, &words);
    assert!(!folder.path().join("executed").exists());
    let resolved = std::fs::read_to_string(folder.path().join("resolved")).expect("the script ran");
    assert_eq!(resolved, "ahostsv4 -- web1\nahostsv4 -- $(>executed)\n");
}

/// Harm: no cluster is queried, and the exit code tells the monitoring that all are well.
#[test]
fn the_list_of_clusters_is_read_in_any_form_or_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    let status = |bytes: &[u8]| {
        std::fs::write(folder.path().join("list"), bytes).expect("a list");
        let output = with_local_ssh(folder.path(), "exit 255", &["status", "--all-clusters", "--clusters", "list"]);
        (output.status.code(), text(&[output.stdout, output.stderr].concat()))
    };
    let wide: Vec<u8> = "\u{feff}mail mx1\r\n".encode_utf16().flat_map(u16::to_be_bytes).collect();
    for bytes in [&wide[..], b"\xef\xbb\xbfmail mx1", b"# B\xfcro\rmail mx1\r"] {
        assert_eq!(status(bytes), (Some(0), "mail  unknown   mx1: no response\n".into()));
    }
    for (bytes, error) in [
        (&b"# none yet\n"[..], "lists no cluster"),
        (b"\nmail -Fconfig\n", "list:2: "),
        (b"mail m\xfc\n", "list:1: this line is not UTF-8"),
        ("mail mx\u{200b}1\n".as_bytes(), "U+200B"),
    ] {
        let (code, output) = status(bytes);
        assert!(code == Some(6) && output.contains(error), "{code:?}: {output}");
    }
}
