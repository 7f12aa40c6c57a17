//! The namespaces of one host, and the init process that keeps them alive.
//!
//! The init process is process 1 of a new PID namespace. It exits when the pipe from its creator closes for any reason.
//! The kernel then kills all other processes in the namespace and destroys the network.

use anyhow::{Context, bail};
use nix::sched::{CloneFlags, setns};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::ffi::OsString;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Output, Stdio};
use std::time::Duration;

/// The command line that runs [`crate::host::main`].
#[derive(Clone, Debug)]
pub struct HelperCommand {
    /// The path of the program.
    pub program: PathBuf,
    /// The arguments that precede the helper's own, such as a subcommand.
    pub args: Vec<OsString>,
}

/// The settings that the init process applies in its namespaces.
#[derive(Clone, Debug, Default)]
pub(crate) struct NamespaceOptions {
    /// The host name.
    pub(crate) name: String,
    /// The directory that is mounted at [`HOST_DIR_MOUNT`] inside.
    pub(crate) host_dir: Option<PathBuf>,
    /// The directory that the init process removes when its creator is gone.
    pub(crate) cleanup_dir: Option<PathBuf>,
}

/// The path at which a host sees its own directory.
pub(crate) const HOST_DIR_MOUNT: &str = "/mnt";

/// A process inside a host, as seen from the lab's PID namespace.
#[derive(Clone, Debug)]
pub struct Process {
    /// The PID in the lab's namespace.
    pub pid: i32,
    /// The parent's PID in the lab's namespace, or 0 if the parent is not visible there.
    pub parent: i32,
    /// The state from /proc: `R`, `S`, `T` (stopped), `Z` (zombie) and so on.
    pub state: char,
    /// The program name, at most 15 bytes.
    pub name: String,
    /// The command line, with the arguments joined by spaces.
    pub command: String,
}

/// The network, mount, UTS, IPC and PID namespaces that make up one host.
pub struct Namespaces {
    name: String,
    unshare: Child,
    pipe: Option<ChildStdin>,
    init_pid: i32,
    pid_namespace: PathBuf,
}

impl Namespaces {
    /// Creates the namespaces, and waits until their init process is ready.
    pub(crate) fn create(helper: &HelperCommand, options: &NamespaceOptions) -> anyhow::Result<Self> {
        let mut command = Command::new("unshare");
        command.args(["--net", "--mount", "--uts", "--ipc", "--pid", "--fork", "--kill-child", "--"]);
        command.arg(&helper.program).args(&helper.args).args(["hold", "--name"]).arg(&options.name);
        if let Some(host_dir) = &options.host_dir {
            command.arg("--room").arg(host_dir);
        }
        if let Some(cleanup_dir) = &options.cleanup_dir {
            command.arg("--sweep").arg(cleanup_dir);
        }

        // Use a separate process group, so that Ctrl-C reaches only the creator, which then shuts the lab down in
        // order.
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut unshare = command.spawn().context("cannot run unshare (Debian package util-linux)")?;
        let pipe = unshare.stdin.take();

        let mut line = String::new();
        if let Some(stdout) = unshare.stdout.take() {
            BufReader::new(stdout).read_line(&mut line)?;
        }
        let Ok(init_pid) = line.trim().parse::<i32>() else {
            drop(pipe);
            let output = unshare.wait_with_output()?;
            bail!(
                "cannot make the namespaces of machine {}: {}\nThis needs root, or a kernel that lets users make user \
                 namespaces (sysctl user.max_user_namespaces, kernel.unprivileged_userns_clone).",
                options.name,
                String::from_utf8_lossy(&output.stderr).trim()
            );
        };

        let pid_namespace =
            std::fs::read_link(format!("/proc/{init_pid}/ns/pid")).context("the init process exited immediately")?;
        Ok(Self { name: options.name.clone(), unshare, pipe, init_pid, pid_namespace })
    }

    /// Returns the host name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the outer PID of the init process. `nsenter -t PID -n -m -u -i -p` enters the host.
    pub fn pid(&self) -> i32 {
        self.init_pid
    }

    /// Returns a command that will run `program` inside the host.
    pub fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = nsenter();
        command.args(["-t", &self.init_pid.to_string(), "-n", "-m", "-u", "-i", "-p", "--"]);
        command.arg(program.as_ref()).current_dir("/").stdin(Stdio::null());
        command
    }

    /// Runs a command inside the host, and returns its stdout.
    ///
    /// # Errors
    /// Fails with the command's output if the exit code is not 0.
    pub fn run(&self, args: &[&str]) -> anyhow::Result<String> {
        let (program, program_args) = args.split_first().context("no command")?;
        run_to_completion(self.command(program).args(program_args), args)
    }

    /// Starts a command inside the host in a new session, without waiting for it. Its output is appended to `log`.
    ///
    /// # Errors
    /// Fails if the command cannot be started.
    pub fn spawn_detached(&self, args: &[&str], environment: &[(&str, String)], log: &Path) -> anyhow::Result<()> {
        let file = File::options().create(true).append(true).open(log)?;
        let mut command = self.command("setsid");
        command.arg("--fork").args(args).stdout(file.try_clone()?).stderr(file);
        for (name, value) in environment {
            command.env(name, value);
        }

        let status = command.status()?;
        if !status.success() {
            bail!("{args:?} on {} could not be started: {status}", self.name);
        }
        Ok(())
    }

    /// Runs `commands` with `ip -batch` in the host's network namespace. With `force`, failing commands are ignored.
    pub(crate) fn run_ip_batch(&self, commands: &str, force: bool) -> anyhow::Result<()> {
        let mut command = nsenter();
        command.args(["-t", &self.init_pid.to_string(), "-n", "--", "ip"]);
        if force {
            command.arg("-force");
        }

        let mut child = command
            .args(["-batch", "-"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context("cannot run ip (Debian package iproute2)")?;
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(commands.as_bytes())?;
        }

        let output = child.wait_with_output()?;
        if !output.status.success() && !force {
            bail!("ip in {}: {}\n{commands}", self.name, String::from_utf8_lossy(&output.stderr).trim());
        }
        Ok(())
    }

    /// Runs `action` on a thread in the host's network namespace, and returns its result. Sockets that it creates
    /// remain in that namespace.
    ///
    /// # Errors
    /// Fails if the namespace cannot be entered, or if `action` fails.
    pub fn in_network<T: Send>(&self, action: impl FnOnce() -> anyhow::Result<T> + Send) -> anyhow::Result<T> {
        let network = File::open(format!("/proc/{}/ns/net", self.init_pid))?;
        std::thread::scope(|scope| {
            let thread = scope.spawn(move || {
                setns(network, CloneFlags::CLONE_NEWNET)?;
                action()
            });
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    /// Returns the host's processes, except for zombies and the init process.
    pub fn processes(&self) -> Vec<Process> {
        let Ok(entries) = std::fs::read_dir("/proc") else { return Vec::new() };
        let pids = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<i32>().ok());
        let is_inside = |pid: &i32| {
            let link = format!("/proc/{pid}/ns/pid");
            *pid != self.init_pid && std::fs::read_link(link).is_ok_and(|target| target == self.pid_namespace)
        };
        pids.filter(is_inside).filter_map(read_process).filter(|process| process.state != 'Z').collect()
    }

    /// Sends a signal to one of the host's processes.
    ///
    /// # Errors
    /// Fails if the process no longer exists.
    pub fn signal(&self, process: &Process, signal: Signal) -> anyhow::Result<()> {
        // The PID may have been reused since it was listed, so check its namespace again.
        let pid_namespace = std::fs::read_link(format!("/proc/{}/ns/pid", process.pid))?;
        if pid_namespace != self.pid_namespace {
            bail!("process {} of {} is gone", process.pid, self.name);
        }
        Ok(kill(Pid::from_raw(process.pid), signal)?)
    }

    /// Stops every process of the host, including those that are started meanwhile.
    ///
    /// # Errors
    /// Fails if a process is still running after one second.
    pub fn freeze(&self) -> anyhow::Result<()> {
        let stopped = crate::wait_until(Duration::from_secs(1), Duration::from_micros(200), || {
            let running: Vec<_> = self.processes().into_iter().filter(|process| process.state != 'T').collect();
            for process in &running {
                // An error means that the process has exited meanwhile.
                let _ = self.signal(process, Signal::SIGSTOP);
            }
            running.is_empty().then_some(())
        });
        stopped.with_context(|| format!("processes of {} cannot be stopped", self.name))
    }

    /// Resumes every process of the host.
    pub fn thaw(&self) {
        for process in self.processes() {
            // An error means that the process has exited meanwhile.
            let _ = self.signal(&process, Signal::SIGCONT);
        }
    }

    /// Kills all processes of the host at once.
    pub(crate) fn kill(&mut self) {
        // When process 1 of a PID namespace dies, the kernel kills all the others.
        let _ = kill(Pid::from_raw(self.init_pid), Signal::SIGKILL);
        self.pipe = None;
        let _ = self.unshare.wait();
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        if self.pipe.take().is_some() {
            // The init process sees the end of the pipe, cleans up and exits, which ends all other processes of the
            // host.
            let _ = self.unshare.wait();
        }
    }
}

/// Returns a command for `nsenter` that also finds the programs in /usr/sbin, which an ordinary user's `PATH` lacks.
pub(crate) fn nsenter() -> Command {
    let mut path = std::env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into());
    path.push(":/usr/sbin:/sbin");
    let mut command = Command::new("nsenter");
    command.env("PATH", path);
    command
}

fn read_process(pid: i32) -> Option<Process> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (head, tail) = stat.rsplit_once(") ")?;
    let mut fields = tail.split(' ');
    let state = fields.next()?.chars().next()?;
    let parent = fields.next()?.parse().ok()?;
    let name = head.split_once('(')?.1.to_owned();

    let command = std::fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let command = String::from_utf8_lossy(&command).trim_end_matches('\0').replace('\0', " ");
    Some(Process { pid, parent, state, name, command })
}

fn run_to_completion(command: &mut Command, args: &[&str]) -> anyhow::Result<String> {
    let Output { status, stdout, stderr } =
        command.output().with_context(|| format!("cannot run nsenter for {args:?} (Debian package util-linux)"))?;
    let stdout = String::from_utf8_lossy(&stdout).into_owned();
    if !status.success() {
        bail!("{}: {status}\n{stdout}{}", args.join(" "), String::from_utf8_lossy(&stderr).trim());
    }
    Ok(stdout)
}

/// Ensures that this program may create namespaces. Call it first in `main`.
///
/// For root, this returns at once. For any other user, it executes the program again as root of a new user namespace,
/// and returns only on failure.
///
/// # Errors
/// Fails if no user namespace can be created.
pub fn ensure_root_in_namespace() -> anyhow::Result<()> {
    if nix::unistd::geteuid().is_root() {
        return Ok(());
    }

    let program = std::env::current_exe()?;
    let error = Command::new("unshare")
        .args(["--user", "--map-root-user", "--"])
        .arg(program)
        .args(std::env::args_os().skip(1))
        .exec();
    Err(anyhow::Error::from(error).context("cannot run unshare (Debian package util-linux)"))
}
