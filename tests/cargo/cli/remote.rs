//! Tests of `--node` and the cluster list, with a fake ssh that runs commands locally.

use super::daemon::{MockBehavior, MockDaemon, replies};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};

/// A fake `ssh [OPTION...] -- HOST COMMAND`. The host `dead` is unreachable, `frozen` never responds, and all others
/// are the local host. `talkative` prints a banner.
const FAKE_SSH_SCRIPT: &str = "#!/bin/sh\nuntil [ \"$1\" = -- ]; do shift; done\nhost=$2\nshift 2\n\
                   [ \"$host\" != dead ] || { echo 'No route to host' >&2; exit 255; }\n\
                   [ \"$host\" != frozen ] || exec sleep 600\n[ \"$host\" != talkative ] || printf '{ Welcome }'\n\
                   exec sh -c \"$*\"\n";

fn run_hearth(dir: &Path, daemon: &MockDaemon, args: &[&str]) -> Output {
    let ssh = dir.join("ssh");
    std::fs::write(&ssh, FAKE_SSH_SCRIPT).expect("a script");
    std::fs::set_permissions(&ssh, PermissionsExt::from_mode(0o755)).expect("a program");

    let program = Path::new(env!("CARGO_BIN_EXE_hearth"));
    let path = format!("{}:/usr/bin:/bin", program.parent().expect("a directory").display());
    let mut command = Command::new(program);
    command.args(args).env_clear().env("PATH", path).env("TZ", "UTC0").env("HEARTH_SSH", ssh);
    command.env("HEARTH_SOCKET", daemon.socket()).output().expect("hearth runs")
}

fn lossy_text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn remote_command_has_the_same_output_and_exit_code() {
    let dir = tempfile::tempdir().expect("a directory");
    let daemon = MockDaemon::start(MockBehavior::Replies(replies("healthy")));
    let remote = run_hearth(dir.path(), &daemon, &["--node", "web2", "status"]);
    let daemon = MockDaemon::start(MockBehavior::Replies(replies("healthy")));
    let local = run_hearth(dir.path(), &daemon, &["status"]);
    assert_eq!(
        (lossy_text(&remote.stdout), remote.status.code()),
        (lossy_text(&local.stdout), Some(0)),
        "{}",
        lossy_text(&remote.stderr)
    );

    let no_daemon = run_hearth(dir.path(), &MockDaemon::start(MockBehavior::Absent), &["status", "--node=web2"]);
    assert_eq!(no_daemon.status.code(), Some(4), "{}", lossy_text(&no_daemon.stderr));

    let injected_option =
        run_hearth(dir.path(), &MockDaemon::start(MockBehavior::Absent), &["--node=-oProxyCommand=x", "status"]);
    assert_eq!(injected_option.status.code(), Some(3), "{}", lossy_text(&injected_option.stderr));
}

/// Harm: the table of all clusters is delayed for minutes by one node that has just died.
#[test]
fn worst_cluster_is_listed_first_even_if_nodes_do_not_respond() {
    let dir = tempfile::tempdir().expect("a directory");
    let list = dir.path().join("clusters");
    std::fs::write(&list, "# all of ours\nshop frozen dead talkative\nmail dead\n").expect("a list");
    let daemon = MockDaemon::start(MockBehavior::Replies(replies("healthy")));
    let args = ["status", "--all-clusters", "--exit-code", "--clusters", list.to_str().expect("UTF-8")];
    let output = run_hearth(dir.path(), &daemon, &args);

    let lines: Vec<String> = lossy_text(&output.stdout).lines().map(str::to_owned).collect();
    assert!(
        matches!(&lines[..], [mail, shop] if mail.starts_with("mail  unknown ") && shop.starts_with("shop  ok ")),
        "{lines:?}"
    );
    assert!(lines[0].contains("No route to host"), "{lines:?}");
    assert_eq!(output.status.code(), Some(2));
}

/// Runs `hearth` in `dir`, with ssh replaced by a local shell script whose body is `script`.
fn run_with_fake_ssh(dir: &Path, script: &str, args: &[&str]) -> Output {
    let ssh = dir.join("ssh");
    std::fs::write(&ssh, format!("#!/bin/sh\n{script}\n")).expect("a script");
    std::fs::set_permissions(&ssh, PermissionsExt::from_mode(0o755)).expect("a program");
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    command.args(args).env_clear().env("PATH", "/usr/bin:/bin").env("HEARTH_SSH", ssh);
    command.env("HEARTH_SOCKET", dir.join("none")).current_dir(dir).output().expect("hearth runs")
}

#[test]
fn only_the_node_option_of_hearth_is_removed_from_a_remote_command() {
    let dir = tempfile::tempdir().expect("a directory");
    for (typed, sent) in [
        ("--node a lvs roll -- up --node=b --node c", "lvs roll -- up '--node=b' --node c"),
        ("lvs roll --node=a -- up --node", "lvs roll -- up --node"),
        ("configure add primitive p x --node b --yes", "configure add --yes primitive p x"),
        ("--node a configure add -- primitive p x --node b", "configure add -- primitive p x --node b"),
        ("--node a status --node b", "status"),
        // Within single quotes, fish would take `\'` for a quote, and csh would expand `!`.
        (r"--node a why it's!x\", r"why 'it'\''s'\!'x'\\''"),
    ] {
        let args: Vec<&str> = typed.split(' ').collect();
        let output = run_with_fake_ssh(dir.path(), "for word; do :; done; printf '%s\\n' \"$word\"", &args);
        assert_eq!(lossy_text(&output.stdout), format!("hearth {sent}\n"), "{}", lossy_text(&output.stderr));
    }
}

/// Harm: a host name from an inventory runs as a command on every new node.
#[test]
fn a_host_name_is_not_run_by_the_remote_shell() {
    let dir = tempfile::tempdir().expect("a directory");
    let args = ["setup", "web1", "$(>executed)", "--address", "192.0.2.50"];
    // The stub functions keep the script from resolving names, and its output is discarded so that the setup ends
    // there.
    let script = "{ echo 'getent() { echo \"$*\" >>resolved; }; hearth() { false; }'; cat; } | sh >/dev/null";
    run_with_fake_ssh(dir.path(), script, &args);
    assert!(!dir.path().join("executed").exists());
    let resolved = std::fs::read_to_string(dir.path().join("resolved")).expect("the script ran");
    assert_eq!(resolved, "ahostsv4 -- web1\nahostsv4 -- $(>executed)\n");
}

/// Harm: a banner hides the first response of a node, and the migration never begins.
#[test]
fn migrate_skips_a_banner_that_is_neither_text_nor_a_whole_line() {
    let dir = tempfile::tempdir().expect("a directory");
    for (name, script) in [("id", "echo 0"), ("hearth", r#"read -r _; echo '{"Failed":"no manager is running"}'"#)] {
        std::fs::write(dir.path().join(name), format!("#!/bin/sh\n{script}\n")).expect("a script");
        std::fs::set_permissions(dir.path().join(name), PermissionsExt::from_mode(0o755)).expect("a program");
    }
    let ssh = r#"printf 'Gr\374ezi\nWelcome'; shift $(($# - 1)); PATH=$PWD:$PATH exec sh -c "$1""#;
    let error = lossy_text(&run_with_fake_ssh(dir.path(), ssh, &["migrate", "web1", "web2"]).stderr);
    assert!(error.starts_with("hearth: web1: no manager is running"), "{error}");
}

/// Harm: a login that runs no command, such as a menu, counts as a step that has succeeded.
#[test]
fn a_login_that_ignores_the_script_is_an_error() {
    let dir = tempfile::tempdir().expect("a directory");
    let args = ["setup", "web1", "web2", "--address", "192.0.2.50"];
    let error = lossy_text(&run_with_fake_ssh(dir.path(), "cat >/dev/null; echo Log in as admin", &args).stderr);
    assert_eq!(error, "hearth: cannot run commands as root on web1: Log in as admin\n");
}

/// Harm: no cluster is queried, but the exit code reports to the monitoring that all clusters are healthy.
#[test]
fn cluster_list_is_read_in_any_encoding_or_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let status = |bytes: &[u8]| {
        std::fs::write(dir.path().join("list"), bytes).expect("a list");
        let output = run_with_fake_ssh(dir.path(), "exit 255", &["status", "--all-clusters", "--clusters", "list"]);
        (output.status.code(), lossy_text(&[output.stdout, output.stderr].concat()))
    };

    let utf16: Vec<u8> = "\u{feff}mail mx1\r\n".encode_utf16().flat_map(u16::to_be_bytes).collect();
    for bytes in [&utf16[..], b"\xef\xbb\xbfmail mx1", b"# B\xfcro\rmail mx1\r"] {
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
