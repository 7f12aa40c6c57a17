//! The roles that this program plays when it re-executes itself.

use hearth_runtime::{Directories, exit, load_config, run, supervise};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::Signal;
use nix::unistd::{Gid, Uid, setgroups, setresgid, setresuid};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::Instant;

/// The `ip` commands that create a network without any other traffic.
pub const NETWORK_SETUP: &[&str] = &[
    "link add eth0 type veth peer name far0",
    "link set eth0 addrgenmode none",
    "link set far0 addrgenmode none",
    "addr add 10.77.0.1/24 broadcast + dev eth0",
    "link set eth0 up",
    "link set far0 up",
];

/// The user and group id of `nobody`.
const NOBODY: u32 = 65_534;

pub fn run_role(args: &[String]) -> ExitCode {
    // Die with the parent, so that nothing is left behind whatever happens to the test.
    set_pdeathsig(Signal::SIGKILL).expect("a signal at the parent's end");
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["machine", root, mode, disk_size] => run_node(root, mode, disk_size),
        ["daemon", root] => run_daemon(Path::new(root), true),
        ["nobody", socket, request] => query_as_nobody(socket, request),
        _ => panic!("no such role: {args:?}"),
    }
}

/// Runs an isolated node with `lo`, `eth0` and its veth peer `far0`. Unless `disk_size` is `-`, the state directory is
/// a tmpfs of that size.
fn run_node(root: &str, mode: &str, disk_size: &str) -> ExitCode {
    unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS).expect(
        "this test needs to make network and mount namespaces: run it as root, or in a user namespace \
         (unshare --user --map-root-user)",
    );

    let none: Option<&str> = None;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).expect("private mounts");
    if disk_size != "-" {
        let state = format!("{root}/state");
        std::fs::create_dir_all(&state).expect("the state directory");
        let options = format!("size={disk_size}");
        mount(Some("none"), state.as_str(), Some("tmpfs"), MsFlags::empty(), Some(options.as_str())).expect("a disk");
    }

    for args in ["link set lo up"].iter().chain(NETWORK_SETUP) {
        let status = Command::new("ip").args(args.split(' ')).status().expect("iproute2 is needed");
        assert!(status.success(), "ip {args}");
    }

    match mode {
        "daemon" => run_daemon(Path::new(root), false),
        "supervised" => {
            let program = std::env::current_exe().expect("this program's path");
            let command = || {
                let mut command = Command::new(&program);
                command.args(["role", "daemon", root]);
                command
            };
            supervise(command).expect("a supervisor").into()
        }
        other => panic!("no such mode: {other}"),
    }
}

/// Runs the daemon as hearthd does. If there is a pipe named `panic`, an extra thread panics with the text that it receives.
fn run_daemon(root: &Path, supervised: bool) -> ExitCode {
    let started_at = Instant::now();
    exit::exit_on_panic(started_at, supervised);
    if let Ok(pipe) = std::fs::canonicalize(root.join("panic")) {
        std::thread::spawn(move || panic!("{}", std::fs::read_to_string(pipe).expect("a message")));
    }

    let directories = Directories { config: root.join("ha.d"), state: root.join("state"), run: root.join("run") };
    let config = match load_config(&directories, Some("alpha")) {
        Ok(config) => config,
        Err(error) => {
            eprint!("{error}");
            return exit::EXIT_CONFIG.into();
        }
    };
    exit::report_exit(started_at, supervised, run(config, directories, Some("alpha".into()), "test", None, false))
        .into()
}

/// Sends a request as the user `nobody`, and prints the reply.
fn query_as_nobody(socket: &str, request: &str) -> ExitCode {
    setgroups(&[]).expect("root can drop its groups");
    let (gid, uid) = (Gid::from_raw(NOBODY), Uid::from_raw(NOBODY));
    setresgid(gid, gid, gid).expect("root can change its group");
    setresuid(uid, uid, uid).expect("root can change its user");

    let mut stream = UnixStream::connect(socket).expect("everybody may connect");
    // The daemon may have refused and closed the connection before the request is sent.
    let _ = writeln!(stream, "{request}");
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).expect("a reply");
    print!("{line}");
    ExitCode::SUCCESS
}
