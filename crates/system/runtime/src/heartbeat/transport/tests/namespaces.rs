//! Simulates two nodes that are connected by veth pairs. The test's thread is one node, and [`PeerNamespace`] is the other.

use super::TEST_TIMEOUT;
use nix::sched::{CloneFlags, setns, unshare};
use std::fs::File;
use std::os::fd::BorrowedFd;
use std::process::Command;
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Instant;

/// Gives this thread a network namespace with lo up.
fn enter_namespace() {
    unshare(CloneFlags::CLONE_NEWNET).expect(
        "this test needs to make network namespaces: run it as root, or in a user namespace (unshare --user --map-root-user)",
    );
    run_command("ip link set lo up");
}

/// Returns the network namespace of a UDP socket, if a thread of this process is in it.
pub fn namespace_of(socket: BorrowedFd<'_>) -> Option<File> {
    let inode = nix::sys::stat::fstat(socket).unwrap().st_ino.to_string();
    let has_socket = |table: String| table.lines().any(|line| line.split_whitespace().nth(9) == Some(&inode));
    let mut threads = std::fs::read_dir("/proc/self/task").unwrap().flatten().map(|entry| entry.path());
    threads.find_map(|thread| {
        let lists = |name: &str| std::fs::read_to_string(thread.join(name)).is_ok_and(has_socket);
        (lists("net/udp") || lists("net/udp6")).then(|| File::open(thread.join("ns/net")).ok())?
    })
}

/// Runs `job` in `namespace`, or in this thread's current namespace if that is `None`.
pub fn in_namespace(namespace: Option<File>, job: impl FnOnce()) {
    let Some(namespace) = namespace else { return job() };
    let original = File::open("/proc/thread-self/ns/net").unwrap();
    setns(namespace, CloneFlags::CLONE_NEWNET).unwrap();
    job();
    setns(original, CloneFlags::CLONE_NEWNET).unwrap();
}

/// Runs a command in this thread's namespace, and asserts that it succeeds.
pub fn run_command(command: &str) {
    let mut args = command.split_whitespace();
    let output = Command::new(args.next().expect("a command")).args(args).output();
    let output = output.unwrap_or_else(|error| panic!("{command}: {error} (iproute2 is needed)"));
    assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Waits until the kernel has detected the carrier and has a multicast route, which happens asynchronously.
fn wait_until_ready(number: u8) {
    let start = Instant::now();
    let args = format!("-6 route show table local dev eth{number}");
    let has_route = || {
        let output = Command::new("ip").args(args.split(' ')).output().expect("iproute2 is needed");
        String::from_utf8_lossy(&output.stdout).contains("ff00::/8")
    };
    while !has_route() {
        assert!(start.elapsed() < TEST_TIMEOUT, "eth{number} has no multicast route");
    }
}

type NamespaceJob = Box<dyn FnOnce() + Send>;

/// A thread in a separate network namespace.
pub struct PeerNamespace {
    jobs: Option<mpsc::Sender<NamespaceJob>>,
    thread: Option<JoinHandle<()>>,
    thread_id: i32,
}

impl PeerNamespace {
    fn new() -> PeerNamespace {
        let (jobs, job_rx) = mpsc::channel::<NamespaceJob>();
        let (id_tx, id_rx) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            enter_namespace();
            id_tx.send(nix::unistd::gettid().as_raw()).expect("the test is waiting");
            for job in job_rx {
                job();
            }
        });
        PeerNamespace { thread_id: id_rx.recv().expect("a namespace"), jobs: Some(jobs), thread: Some(thread) }
    }

    /// Runs `job` in the peer's namespace, and returns its result.
    pub fn run_inside<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let (done, result) = mpsc::channel();
        let job: NamespaceJob = Box::new(move || drop(done.send(job())));
        self.jobs.as_ref().expect("open until dropped").send(job).expect("the peer is running");
        result.recv().expect("the peer's job panicked")
    }

    /// Creates a veth pair named `eth<N>` on both sides. The local side has 10.77.N.1 and fd77:N::1, and the peer has
    /// .2 and ::2.
    pub fn connect(&self, number: u8) {
        run_command(&format!("ip link add eth{number} type veth peer name far{number}"));
        run_command(&format!("ip link set far{number} netns {} name eth{number}", self.thread_id));
        configure_interface(number, 1);
        self.run_inside(move || configure_interface(number, 2));
        wait_until_ready(number);
        self.run_inside(move || wait_until_ready(number));
    }
}

impl Drop for PeerNamespace {
    fn drop(&mut self) {
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Enters a new namespace, and connects it to a new peer through `eth0`.
pub fn connect_peer() -> PeerNamespace {
    enter_namespace();
    let peer = PeerNamespace::new();
    peer.connect(0);
    peer
}

/// Adds addresses without duplicate address detection, so that they can be used at once, and sets the interface up.
fn configure_interface(number: u8, host: u32) {
    run_command(&format!("ip link set eth{number} addrgenmode none"));
    run_command(&format!("ip addr add 10.77.{number}.{host}/24 broadcast + dev eth{number}"));
    run_command(&format!("ip addr add fd77:{number}::{host}/64 dev eth{number} nodad"));
    run_command(&format!("ip addr add fe80::{host}/64 dev eth{number} nodad"));
    run_command(&format!("ip link set eth{number} up"));
}
