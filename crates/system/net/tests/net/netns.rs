//! A test network of two hosts in network namespaces: the test's thread is one host, and a [`PeerHost`] is the other.

use nix::sched::{CloneFlags, unshare};
use std::process::Command;
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The longest wait for anything that must happen.
pub const TIMEOUT: Duration = Duration::from_secs(5);

/// Gives this thread a network namespace with lo up.
pub fn enter_namespace() {
    unshare(CloneFlags::CLONE_NEWNET).expect(
        "this test needs to make network namespaces: run it as root, or in a user namespace (unshare --user --map-root-user)",
    );
    run("ip link set lo up");
}

/// Runs a command in this thread's namespace, and panics if it fails.
pub fn run(command: &str) {
    command_output(command);
}

/// Runs a command as [`run`] does, and returns its output.
pub fn command_output(command: &str) -> String {
    let mut args = command.split_whitespace();
    let output = Command::new(args.next().expect("a command")).args(args).output();
    let output = output.unwrap_or_else(|error| panic!("{command}: {error} (iproute2 and nftables are needed)"));
    assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Waits until `condition` returns true, and panics after [`TIMEOUT`].
pub fn wait_until(description: &str, mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < TIMEOUT, "waited {TIMEOUT:?} for: {description}");
        std::thread::yield_now();
    }
}

/// The MAC address of the local `eth0`.
pub const LOCAL_MAC: &str = "02:00:00:77:00:01";
/// The MAC address of the peer's interface `far`.
pub const PEER_MAC: &str = "02:00:00:77:00:02";

type Job = Box<dyn FnOnce() + Send>;

/// A thread in a namespace of its own.
pub struct PeerHost {
    jobs: Option<mpsc::Sender<Job>>,
    thread: Option<JoinHandle<()>>,
    /// The thread id, by which `ip` names the namespace.
    pub id: i32,
}

impl PeerHost {
    pub fn new() -> PeerHost {
        let (jobs, job_receiver) = mpsc::channel::<Job>();
        let (ready, id_receiver) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            enter_namespace();
            ready.send(nix::unistd::gettid().as_raw()).expect("the test should be waiting for the thread id");
            for job in job_receiver {
                job();
            }
        });
        PeerHost { id: id_receiver.recv().expect("a namespace"), jobs: Some(jobs), thread: Some(thread) }
    }

    /// Runs `job` in the peer's namespace, and waits for its result.
    pub fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let (done, result) = mpsc::channel();
        let job: Job = Box::new(move || drop(done.send(job())));
        self.jobs.as_ref().expect("open until dropped").send(job).expect("the peer's thread should be running");
        result.recv().expect("the peer's job panicked")
    }

    /// Starts `job` in the peer's namespace, and returns a channel for its result.
    pub fn spawn<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> mpsc::Receiver<T> {
        let (done, result) = mpsc::channel();
        let job: Job = Box::new(move || drop(done.send(job())));
        self.jobs.as_ref().expect("open until dropped").send(job).expect("the peer's thread should be running");
        result
    }
}

impl Drop for PeerHost {
    fn drop(&mut self) {
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Enters a new namespace and connects it to a peer. The local `eth0` has 10.77.0.1/24 and fd77::1/64, and the peer's
/// `far` has .2 and ::2.
pub fn connect_pair() -> PeerHost {
    enter_namespace();
    let peer = PeerHost::new();
    run(&format!("ip link add eth0 address {LOCAL_MAC} type veth peer name far address {PEER_MAC}"));
    run(&format!("ip link set far netns {}", peer.id));
    configure_interface("eth0", 1);
    peer.run(|| configure_interface("far", 2));
    // The kernel passes the carrier on to the routes asynchronously.
    wait_until("the carrier of eth0", || {
        !["ip route", "ip -6 route"].iter().any(|command| command_output(command).contains("linkdown"))
    });
    peer
}

/// Enters a new namespace with a bridge `br0` that has the host number 1, and connects `peers` peers to it. Their
/// interfaces `far` have the following host numbers, and MAC addresses that end in the same number.
pub fn connect_switch(peers: u32) -> Vec<PeerHost> {
    enter_namespace();
    run("ip link add br0 type bridge");
    configure_interface("br0", 1);
    let connect = |host| {
        let peer = PeerHost::new();
        run(&format!("ip link add port{host} type veth peer name far address 02:00:00:77:00:0{host}"));
        run(&format!("ip link set far netns {}", peer.id));
        run(&format!("ip link set port{host} master br0 up"));
        peer.run(move || configure_interface("far", host));
        peer
    };
    (2..).take(peers as usize).map(connect).collect()
}

/// Gives `interface` the addresses of that host number, and sets it up.
pub fn configure_interface(interface: &str, host: u32) {
    run(&format!("ip addr add 10.77.0.{host}/24 dev {interface}"));
    run(&format!("ip addr add fd77::{host}/64 dev {interface} nodad"));
    run(&format!("ip link set {interface} up"));
}
