//! A node under test: its files, its process, its control socket and its packet counters.

use hearth_api::{Reply, Request, Status};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// The time after which a test fails if an expected event has not happened.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The configuration of one node of a pair, with short times so that it starts without its peer soon.
pub const HA_CF: &str = "keepalive 50ms\nwarntime 200ms\ndeadtime 500ms\ninitdead 600ms\nbcast eth0\nnode alpha beta\n";

/// Polls until there is a value. Panics after [`TEST_TIMEOUT`].
pub fn wait_for<T>(description: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(value) = poll() {
            return value;
        }
        assert!(start.elapsed() < TEST_TIMEOUT, "waited {TEST_TIMEOUT:?} for: {description}");
        std::thread::park_timeout(Duration::from_millis(1));
    }
}

pub struct TestNode {
    directory: tempfile::TempDir,
    process: Option<Child>,
}

impl TestNode {
    /// Creates the node's files without starting a process.
    pub fn new(ha_cf: &str, haresources: &str) -> TestNode {
        let directory = tempfile::tempdir().unwrap();
        // Other users must be able to reach the socket.
        fs::set_permissions(directory.path(), Permissions::from_mode(0o755)).unwrap();
        fs::create_dir(directory.path().join("ha.d")).unwrap();
        let node = TestNode { directory, process: None };
        node.write("ha.cf", ha_cf);
        node.write("haresources", haresources);
        node.write("authkeys", "auth 1\n1 sha256 a-key-that-only-this-test-knows\n");
        node
    }

    pub fn write(&self, file: &str, text: &str) {
        assert!(!text.contains("self_fence"), "self_fence would reset the host that runs this test");
        let path = self.path("ha.d").join(file);
        fs::write(&path, text).unwrap();
        fs::set_permissions(path, Permissions::from_mode(0o600)).unwrap();
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn start(&mut self, mode: &str) {
        self.start_with(mode, "-");
    }

    /// Starts the daemon as systemd does, with a notification socket and a watchdog timeout.
    pub fn start_notifying(&mut self, notify: &Path, watchdog_timeout: Duration) {
        let watchdog_timeout = watchdog_timeout.as_micros().to_string();
        self.spawn(
            "daemon",
            "-",
            &[("NOTIFY_SOCKET", notify.as_os_str()), ("WATCHDOG_USEC", watchdog_timeout.as_ref())],
        );
    }

    /// Starts the daemon with a single malloc arena, and with mappings of their own for large buffers. Otherwise the arenas of new
    /// threads and the freed buffers in the heap look like a leak.
    pub fn start_with_compact_heap(&mut self) {
        self.spawn("daemon", "-", &[("MALLOC_ARENA_MAX", "1".as_ref()), ("MALLOC_MMAP_THRESHOLD_", "32768".as_ref())]);
    }

    /// Starts the node with a state directory of `disk_size`, in the syntax of tmpfs. `-` means no limit.
    pub fn start_with(&mut self, mode: &str, disk_size: &str) {
        self.spawn(mode, disk_size, &[]);
    }

    fn spawn(&mut self, mode: &str, disk_size: &str, environment: &[(&str, &OsStr)]) {
        let log = File::options().create(true).append(true).open(self.path("log")).unwrap();
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["role", "machine"]).arg(self.directory.path()).args([mode, disk_size]);
        command.envs(environment.iter().copied());
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        self.process = Some(command.spawn().unwrap());
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap()
    }

    /// Returns the id of the process that was started: the supervisor or the daemon.
    pub fn pid(&self) -> Pid {
        Pid::from_raw(self.process.as_ref().expect("started").id() as i32)
    }

    /// Returns the id of the supervisor's daemon child, if there is one.
    pub fn daemon_pid(&self) -> Option<Pid> {
        let pid = self.pid();
        let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).ok()?;
        let is_daemon = |pid: &&str| {
            let cmdline = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            cmdline.split(|byte| *byte == 0).nth(2) == Some(b"daemon")
        };
        children.split_whitespace().find(is_daemon).map(|pid| Pid::from_raw(pid.parse().unwrap()))
    }

    pub fn signal(&self, signal: Signal) {
        kill(self.pid(), signal).unwrap();
    }

    /// Waits until the process that was started exits.
    pub fn wait_for_exit(&mut self) -> ExitStatus {
        let process = self.process.as_mut().expect("started");
        let status = wait_for("the process ends", || process.try_wait().unwrap());
        self.process = None;
        status
    }

    pub fn socket(&self) -> PathBuf {
        self.path("run").join("control")
    }

    pub fn request(&self, request: &Request) -> Option<Reply> {
        send_request(&self.socket(), request)
    }

    pub fn status(&self) -> Option<Status> {
        match self.request(&Request::Status)? {
            Reply::Status { status } => Some(*status),
            other => panic!("not a status: {other:?}"),
        }
    }

    /// Waits until the daemon responds.
    pub fn wait_until_up(&self) -> Status {
        let start = Instant::now();
        loop {
            if let Some(status) = self.status() {
                return status;
            }
            assert!(start.elapsed() < TEST_TIMEOUT, "the daemon is not responding:\n{}", self.log());
            std::thread::park_timeout(Duration::from_millis(1));
        }
    }

    /// Returns the number of packets sent on `eth0`. These are heartbeats, because nothing else is sent there.
    pub fn packets_sent(&self) -> u64 {
        self.packets_sent_on("eth0")
    }

    /// Returns the number of packets sent on an interface.
    pub fn packets_sent_on(&self, interface: &str) -> u64 {
        let text = fs::read_to_string(format!("/proc/{}/net/dev", self.pid())).unwrap();
        let name = format!("{interface}:");
        let line = text.lines().find_map(|line| line.trim().strip_prefix(&name)).expect("an interface");
        line.split_whitespace().nth(9).unwrap().parse().unwrap()
    }

    /// Runs a command in the node's network namespace, and returns its output.
    pub fn run(&self, command: &str) -> String {
        let mut inside = Command::new("nsenter");
        inside.args(["-t", &self.pid().to_string(), "-n", "--"]).args(command.split_whitespace());
        let output = inside.output().expect("util-linux is needed");
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        // The daemon dies with its supervisor.
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
        if std::thread::panicking() {
            eprintln!("--- log of the node\n{}", self.log());
        }
    }
}

/// Sends a request and returns the reply, or `None` if the daemon is not responding.
pub fn send_request(socket: &Path, request: &Request) -> Option<Reply> {
    let mut stream = UnixStream::connect(socket).ok()?;
    stream.set_read_timeout(Some(TEST_TIMEOUT)).ok()?;
    let mut line = serde_json::to_vec(request).unwrap();
    line.push(b'\n');
    stream.write_all(&line).ok()?;
    let mut reply = String::new();
    BufReader::new(stream).read_line(&mut reply).ok()?;
    serde_json::from_str(&reply).ok()
}
