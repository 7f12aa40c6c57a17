//! The init process of a guest. It mounts the kernel's file systems, loads drivers and starts `/etc/rc`. It then runs
//! the harness's commands, and reports when the shared file system is mounted or unmounted.

use super::ports::{self, sleep_ms};
use nix::mount::{MsFlags, mount};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::wait::{WaitStatus, waitpid};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::fd::AsFd;
use std::process::{Command, ExitCode, Stdio};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Mutex, PoisonError};

/// The mount point of the shared file system.
const SHARED_MOUNT_POINT: &str = "/srv";
const COMMAND_SEARCH_PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";
/// The cgroup into which processes are moved to freeze them.
const FREEZER_CGROUP: &str = "/sys/fs/cgroup/ice";

/// The channel that receives the exit code of each running command, by pid. Init inherits all orphans, so only its main
/// loop may call `waitpid`.
static EXIT_WAITERS: Mutex<BTreeMap<i32, Sender<i32>>> = Mutex::new(BTreeMap::new());

/// Runs as process 1, and never returns.
pub fn run() -> ExitCode {
    for (fs_type, mount_point) in
        [("proc", "/proc"), ("sysfs", "/sys"), ("devtmpfs", "/dev"), ("tmpfs", "/run"), ("cgroup2", "/sys/fs/cgroup")]
    {
        if let Err(error) = mount(Some(fs_type), mount_point, Some(fs_type), MsFlags::empty(), None::<&str>) {
            eprintln!("init: {mount_point}: {error}");
        }
    }

    let drivers = fs::read_to_string("/etc/drivers").unwrap_or_default();
    let loaded = Command::new("/sbin/modprobe").arg("-a").args(drivers.split_whitespace()).status();
    eprintln!("init: drivers: {loaded:?}");

    if let Err(error) = start_services() {
        eprintln!("init: {error}");
    }

    loop {
        match waitpid(None, None) {
            Ok(WaitStatus::Exited(pid, code)) => notify_exit(pid.as_raw(), code),
            Ok(WaitStatus::Signaled(pid, signal, _)) => notify_exit(pid.as_raw(), 128 + signal as i32),
            Ok(_) => {}
            Err(_) => sleep_ms(50),
        }
    }
}

fn notify_exit(pid: i32, code: i32) {
    if let Some(waiter) = EXIT_WAITERS.lock().unwrap_or_else(PoisonError::into_inner).remove(&pid) {
        // The receiver may have stopped waiting.
        let _ = waiter.send(code);
    }
}

fn start_services() -> std::io::Result<()> {
    let command_port = ports::open("orders")?;
    let event_port = ports::open("tell")?;
    let log = ports::find_device("log")?;
    std::thread::spawn(move || watch_mounts(event_port));
    std::thread::spawn(move || serve_commands(command_port));

    let mut rc = Command::new("/bin/sh");
    rc.arg("/etc/rc").env("PATH", COMMAND_SEARCH_PATH).env("LOG", log).stdin(Stdio::null());
    let _children = EXIT_WAITERS.lock().unwrap_or_else(PoisonError::into_inner);
    rc.spawn().map(drop)
}

/// Reports the boot, and then each mount and unmount of the shared file system. The kernel signals every change of the
/// mount table.
fn watch_mounts(mut event_port: File) {
    let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let _ = writeln!(event_port, "up {}", boot_id.trim());

    let Ok(table) = File::open("/proc/self/mounts") else { return };
    let mut was_mounted = false;
    loop {
        let text = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        let is_mounted = text.lines().any(|line| line.split(' ').nth(1) == Some(SHARED_MOUNT_POINT));
        if is_mounted != was_mounted {
            was_mounted = is_mounted;
            let _ = writeln!(event_port, "{}", if is_mounted { "mounted" } else { "unmounted" });
        }
        let _ = poll(&mut [PollFd::new(table.as_fd(), PollFlags::POLLPRI)], PollTimeout::NONE);
    }
}

fn serve_commands(port: File) {
    let Ok(responses) = port.try_clone() else { return };
    let responses = std::sync::Arc::new(Mutex::new(responses));
    for line in BufReader::new(port).lines().map_while(Result::ok) {
        let Some((id, command_line)) = line.split_once(' ') else { continue };
        let (id, command_line, responses) = (id.to_owned(), command_line.to_owned(), responses.clone());
        // Each command runs in its own thread, so that a hanging one does not block the harness's diagnostic commands.
        std::thread::spawn(move || {
            let (code, output) = match command_line.as_str() {
                "freeze everything" => freeze_all_processes(),
                command_line => run_shell(command_line),
            };
            let response = serde_json::json!({ "id": id, "code": code, "said": output });
            let _ = writeln!(responses.lock().unwrap_or_else(PoisonError::into_inner), "{response}");
        });
    }
}

/// Runs a shell command, and returns its exit code and stdout.
fn run_shell(command_line: &str) -> (i32, String) {
    let mut command = Command::new("/bin/sh");
    command
        .args(["-c", command_line])
        .env("PATH", COMMAND_SEARCH_PATH)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::inherit());

    let (sender, code) = channel();
    let mut children = EXIT_WAITERS.lock().unwrap_or_else(PoisonError::into_inner);
    let child = match command.spawn() {
        Ok(child) => child,
        Err(error) => return (127, error.to_string()),
    };
    children.insert(child.id().cast_signed(), sender);
    drop(children);

    let mut output = String::new();
    if let Some(mut out) = child.stdout {
        let _ = out.read_to_string(&mut output);
    }
    (code.recv().unwrap_or(127), output)
}

/// Freezes all user processes except init, permanently.
fn freeze_all_processes() -> (i32, String) {
    let freeze = || -> std::io::Result<()> {
        fs::create_dir_all(FREEZER_CGROUP)?;
        for entry in fs::read_dir("/proc")?.flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_process = name.parse::<u32>().is_ok_and(|pid| pid != 1);
            // Kernel threads have no command line, and are not moved.
            if is_process && fs::read(entry.path().join("cmdline")).is_ok_and(|line| !line.is_empty()) {
                fs::write(format!("{FREEZER_CGROUP}/cgroup.procs"), &name)?;
            }
        }
        fs::write(format!("{FREEZER_CGROUP}/cgroup.freeze"), "1")
    };

    match freeze() {
        Ok(()) => (0, String::new()),
        Err(error) => (1, error.to_string()),
    }
}
