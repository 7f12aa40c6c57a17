//! The helper program that runs inside each host of the lab.
//!
//! `hold` is the init process, which prepares the host and waits. `serve` is a small UDP echo and HTTP service whose
//! responses contain the host name. `ask` probes databases and web servers.

use crate::options::option_value;
use anyhow::{Context, bail};
use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{WaitPidFlag, waitpid};
use std::ffi::OsString;
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The directories with the real machine's cluster, and with the services that it starts at boot. A host sees them empty.
const MACHINE_DIRECTORIES: &str =
    "/etc/ha.d /etc/systemd/system /etc/rc2.d /etc/rc3.d /etc/rc4.d /etc/rc5.d /etc/runlevels";

/// Runs one of the helper's commands: `hold --name N [--room DIR] [--sweep DIR]`,
/// `serve [--udp PORT] [--http PORT] [--daemon --pidfile FILE]` or `ask --kind KIND --at ADDRESS:PORT`.
pub fn main(args: Vec<OsString>) -> ExitCode {
    let result = match args.first().and_then(|arg| arg.to_str()) {
        Some("hold") => run_init(&args[1..]),
        Some("serve") => crate::serve::run(&args[1..]),
        Some("ask") => crate::service_probe::run(&args[1..]),
        _ => Err(anyhow::anyhow!("this is a part of the lab: hold, serve or ask")),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs as process 1 of a host: prepares the host, prints its own outer PID, and reaps orphans until stdin closes.
fn run_init(args: &[OsString]) -> anyhow::Result<()> {
    // The inherited /proc still shows the PID under which the creator sees this process.
    let outer_pid = std::fs::read_link("/proc/self")?;
    if std::process::id() != 1 {
        bail!("hold must be the first process of a process namespace");
    }

    let name = option_value(args, "--name").context("--name is missing")?;
    let directory = option_value(args, "--room").map(PathBuf::from);
    prepare_host(&name.to_string_lossy(), directory.as_deref()).context("cannot prepare the machine")?;

    let mut signals = SigSet::empty();
    signals.add(Signal::SIGCHLD);
    signals.thread_block()?;
    let child_exits = SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC)?;

    println!("{}", outer_pid.display());
    std::io::stdout().flush()?;

    let creator_pipe = std::io::stdin();
    loop {
        let mut poll_fds =
            [PollFd::new(creator_pipe.as_fd(), PollFlags::POLLIN), PollFd::new(child_exits.as_fd(), PollFlags::POLLIN)];
        match poll(&mut poll_fds, PollTimeout::NONE) {
            Err(Errno::EINTR) => continue,
            Err(error) => return Err(error.into()),
            Ok(_) => {}
        }

        if poll_fds[1].any() == Some(true) {
            let _ = child_exits.read_signal()?;
            // Orphaned processes are reparented to process 1, which must reap them.
            while let Ok(status) = waitpid(None, Some(WaitPidFlag::WNOHANG)) {
                if status == nix::sys::wait::WaitStatus::StillAlive {
                    break;
                }
            }
        }

        if poll_fds[0].any() == Some(true) && creator_pipe.lock().read(&mut [0; 64])? == 0 {
            if let Some(cleanup_dir) = option_value(args, "--sweep") {
                // The creator also removes the directory if it is still alive, so it may already be gone.
                let _ = std::fs::remove_dir_all(cleanup_dir);
            }
            return Ok(());
        }
    }
}

fn prepare_host(name: &str, directory: Option<&Path>) -> anyhow::Result<()> {
    let none: Option<&str> = None;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).context("mounts cannot be made private")?;
    nix::unistd::sethostname(name).context("host name")?;
    if let Some(directory) = directory {
        mount(Some(directory), crate::namespaces::HOST_DIR_MOUNT, none, MsFlags::MS_BIND, none)
            .context("the machine's folder")?;
    }

    mount(Some("proc"), "/proc", Some("proc"), MsFlags::empty(), none).context("/proc")?;
    // sysfs shows the network namespace of the process that mounts it. A container may forbid the mount, and the lab
    // works without it.
    let _ = mount(Some("sysfs"), "/sys", Some("sysfs"), MsFlags::empty(), none);
    mount(Some("tmpfs"), "/run", Some("tmpfs"), MsFlags::empty(), Some("mode=0755")).context("/run")?;
    for directory in MACHINE_DIRECTORIES.split(' ').filter(|directory| Path::new(directory).is_dir()) {
        mount(Some("tmpfs"), directory, Some("tmpfs"), MsFlags::empty(), Some("mode=0755")).context(directory)?;
    }

    // A host needs a new boot id at each power-on, but the kernel's boot id belongs to the real machine.
    let uuid = std::fs::read_to_string("/proc/sys/kernel/random/uuid")?;
    std::fs::write("/run/boot_id", uuid)?;
    mount(Some("/run/boot_id"), "/proc/sys/kernel/random/boot_id", none, MsFlags::MS_BIND, none).context("boot id")?;
    Ok(())
}
