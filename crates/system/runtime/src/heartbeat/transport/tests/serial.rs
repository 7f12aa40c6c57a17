//! Tests of serial lines over pseudo terminals. A pseudo terminal has no baud rate, so the tests supply the time.

use super::*;
use hearth_wire::{SerialReceiver, serial_transmission_time};
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::pty::{OpenptyResult, openpty};
use nix::unistd::{read, ttyname, write};
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

const BAUD: u32 = 19_200;
const START_TIME: Timestamp = Timestamp(1_000_000_000);

/// A serial line whose far end the test holds. The device is a symbolic link, like those that udev creates.
struct FakeSerialLine {
    directory: tempfile::TempDir,
    far_end: OwnedFd,
}

impl FakeSerialLine {
    fn new() -> FakeSerialLine {
        let directory = tempfile::tempdir().unwrap();
        let far_end = create_pty(&directory.path().join("line"));
        FakeSerialLine { directory, far_end }
    }

    fn device(&self) -> PathBuf {
        self.directory.path().join("line")
    }

    fn heartbeat_path(&self) -> HeartbeatPath {
        HeartbeatPath::Serial { device: self.device().display().to_string(), baud: BAUD }
    }

    /// Simulates unplugging the device and plugging in another one under the same path.
    fn replug(&mut self) {
        std::fs::remove_file(self.device()).unwrap();
        self.far_end = create_pty(&self.device());
    }
}

fn create_pty(device: &Path) -> OwnedFd {
    let OpenptyResult { master, slave } = openpty(None, None).unwrap();
    std::os::unix::fs::symlink(ttyname(&slave).unwrap(), device).unwrap();
    fcntl(&master, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).unwrap();
    master
}

fn open_line(line: &FakeSerialLine) -> HeartbeatPorts {
    let mut ports = HeartbeatPorts::new(&[line.heartbeat_path()]);
    assert_eq!(ports.reopen_ports(START_TIME, false), [(LinkId(0), None)]);
    ports
}

/// Returns the bytes that have arrived at the far end. Waits up to 100 ms if there are none.
fn read_far_end(line: &FakeSerialLine) -> Vec<u8> {
    let mut poll_fds = [PollFd::new(line.far_end.as_fd(), PollFlags::POLLIN)];
    poll(&mut poll_fds, PollTimeout::from(100_u16)).unwrap();
    let mut buffer = [0; 4096];
    match read(&line.far_end, &mut buffer) {
        Ok(count) => buffer[..count].to_vec(),
        Err(Errno::EAGAIN) => Vec::new(),
        Err(error) => panic!("the far end: {error}"),
    }
}

/// Harm: the port keeps the flow control or the stop bits of its last user, and no heartbeat arrives.
#[test]
fn a_line_inherits_no_flow_control_or_stop_bits() {
    use nix::sys::termios::{ControlFlags, InputFlags, SetArg, tcgetattr, tcsetattr};
    let line = FakeSerialLine::new();
    let (control, input) = (ControlFlags::CRTSCTS | ControlFlags::CSTOPB, InputFlags::IXON | InputFlags::IXOFF);
    let mut settings = tcgetattr(&line.far_end).unwrap();
    settings.control_flags |= control;
    settings.input_flags |= input;
    tcsetattr(&line.far_end, SetArg::TCSANOW, &settings).unwrap();
    assert!(tcgetattr(&line.far_end).unwrap().control_flags.contains(control));

    let _ports = open_line(&line);
    let settings = tcgetattr(&line.far_end).unwrap();
    assert!(!settings.control_flags.intersects(control) && !settings.input_flags.intersects(input));
}

#[test]
fn r_wire_8_two_nodes_exchange_packets_over_a_serial_line() {
    let (left, right) = (FakeSerialLine::new(), FakeSerialLine::new());
    let (mut near, mut far) = (open_line(&left), open_line(&right));
    let mut changes = Vec::new();
    near.send(START_TIME, LinkId(0), b"from here", None, &mut changes);
    far.send(START_TIME, LinkId(0), b"from there", None, &mut changes);

    let started_at = Instant::now();
    let (mut at_near, mut at_far) = (Vec::new(), Vec::new());
    while at_near.is_empty() || at_far.is_empty() {
        assert!(started_at.elapsed() < TEST_TIMEOUT, "here {at_near:?}, there {at_far:?}");
        // Copy the bytes between the two terminals, like a null modem cable.
        for (from, to) in [(&left, &right), (&right, &left)] {
            let bytes = read_far_end(from);
            assert_eq!(write(&to.far_end, &bytes).unwrap(), bytes.len());
        }
        at_near.extend(receive_now(&mut near));
        at_far.extend(receive_now(&mut far));
    }

    assert_eq!(at_far[0].bytes, b"from here");
    assert_eq!(at_near[0].bytes, b"from there");
    assert_eq!(at_near[0].source, PacketSource::Device(left.device().display().to_string().into()));
    assert_eq!(changes, []);
}

#[test]
fn r_wire_8_heartbeats_overtake_bulk_data_and_writes_respect_the_baud_rate() {
    let line = FakeSerialLine::new();
    let mut ports = open_line(&line);
    let mut changes = Vec::new();
    ports.send(START_TIME, LinkId(0), &[b'b'; 1000], Some(1), &mut changes);
    ports.send(START_TIME, LinkId(0), &[b'h'; 100], None, &mut changes);

    let (mut now, mut bytes, mut frames) = (START_TIME, Vec::new(), 0);
    while let Some(due) = ports.next_deadline() {
        assert!(due > now, "the deadline must be in the future");
        // Too early: nothing may be written.
        ports.flush_serial(due.saturating_sub(Duration::from_nanos(1)), &mut changes);
        assert_eq!(ports.next_deadline(), Some(due));
        now = due;
        ports.flush_serial(now, &mut changes);
        frames += 1;
        assert!(frames < 100, "the queue never becomes empty");
    }

    let started_at = Instant::now();
    let mut receiver = SerialReceiver::new();
    let mut packets = Vec::new();
    while packets.len() < 2 {
        assert!(started_at.elapsed() < TEST_TIMEOUT, "{} packets", packets.len());
        let chunk = read_far_end(&line);
        packets.extend(receiver.push(&chunk));
        bytes.extend(chunk);
    }
    assert_eq!(packets, [vec![b'h'; 100], vec![b'b'; 1000]]);

    // The last frame is still being transmitted when the queue is empty.
    let last_frame_time = Duration::from_millis(40);
    let elapsed = now.since(START_TIME);
    assert!(
        elapsed <= serial_transmission_time(bytes.len(), BAUD)
            && elapsed + last_frame_time >= serial_transmission_time(bytes.len(), BAUD),
        "{elapsed:?}"
    );
    assert_eq!(changes, []);
}

#[test]
fn r_wire_8_a_stalled_line_never_blocks_and_resumes_with_the_newest_heartbeat() {
    let line = FakeSerialLine::new();
    let mut ports = open_line(&line);
    let mut changes = Vec::new();

    // The far end is not read. Far more is sent than any buffer holds, and every call must return.
    let mut now = START_TIME;
    for number in 0..2000_u32 {
        now = now + Duration::from_millis(50);
        ports.send(now, LinkId(0), &number.to_be_bytes().repeat(25), None, &mut changes);
    }
    assert!(ports.next_deadline().is_some_and(|due| due > now), "the port must set a deadline instead of blocking");

    let (mut receiver, mut newest) = (SerialReceiver::new(), 0);
    let started_at = Instant::now();
    while newest < 1990 {
        assert!(started_at.elapsed() < TEST_TIMEOUT, "only packets up to {newest} arrived");
        for packet in receiver.push(&read_far_end(&line)) {
            let number = u32::from_be_bytes(packet[..4].try_into().unwrap());
            assert!(number >= newest, "{number} arrived after {newest}");
            newest = number;
        }
        now = now + Duration::from_millis(50);
        ports.flush_serial(now, &mut changes);
    }
    assert_eq!(changes, []);
}

#[test]
fn r_wire_7_a_line_that_hung_up_is_reported_and_opened_again() {
    let mut line = FakeSerialLine::new();
    let mut ports = open_line(&line);
    assert_eq!(ports.sockets().count(), 1);

    line.replug();
    let mut changes = Vec::new();
    let started_at = Instant::now();
    // A child that another test's thread has just forked may hold the far end for a moment.
    while changes.is_empty() {
        assert!(started_at.elapsed() < TEST_TIMEOUT, "the hangup was not detected");
        let mut poll_fds: Vec<PollFd<'_>> = ports.sockets().map(|(_, fd)| PollFd::new(fd, PollFlags::POLLIN)).collect();
        poll(&mut poll_fds, PollTimeout::from(100_u16)).unwrap();
        ports.set_readable(1);
        ports.receive(START_TIME, 64, &mut changes, &mut |_| panic!("nothing was sent"));
    }

    assert!(matches!(&changes[..], [(LinkId(0), Some(error))] if error.contains("line")), "{changes:?}");
    assert_eq!(ports.sockets().count(), 0);

    let due = ports.next_deadline().unwrap();
    assert_eq!(due, START_TIME + REOPEN_INTERVAL);
    assert_eq!(ports.reopen_ports(due, false), [(LinkId(0), None)]);

    changes.clear();
    ports.send(due, LinkId(0), b"back", None, &mut changes);
    let mut receiver = SerialReceiver::new();
    let started_at = Instant::now();
    let mut packets = Vec::new();
    while packets.is_empty() {
        assert!(started_at.elapsed() < TEST_TIMEOUT);
        packets = receiver.push(&read_far_end(&line));
    }
    assert_eq!(packets, [b"back"]);
    assert_eq!(changes, []);
}

#[test]
fn r_wire_7_a_device_that_is_not_a_terminal_is_reported() {
    let mut ports = HeartbeatPorts::new(&[HeartbeatPath::Serial { device: "/dev/null".into(), baud: BAUD }]);
    let changes = ports.reopen_ports(START_TIME, false);
    assert!(matches!(&changes[..], [(LinkId(0), Some(error))] if error.starts_with("/dev/null cannot be used")));
}

#[test]
fn r_wire_8_an_open_line_changes_its_baud_rate() {
    let line = FakeSerialLine::new();
    let mut ports = open_line(&line);
    let faster = HeartbeatPath::Serial { device: line.device().display().to_string(), baud: 2 * BAUD };
    assert!(
        prepare_ports(&[line.heartbeat_path()], std::slice::from_ref(&faster)).unwrap().is_empty(),
        "the port is already open"
    );
    ports.reconfigure(&[faster], Vec::new());
    assert_eq!(ports.sockets().count(), 1);

    let mut changes = Vec::new();
    ports.send(START_TIME, LinkId(0), &[7; 100], None, &mut changes);
    ports.send(START_TIME, LinkId(0), &[8; 100], Some(1), &mut changes);
    assert_eq!(changes, []);
    let (free_at, frame) = (ports.next_deadline().unwrap(), read_far_end(&line).len());
    assert_eq!(free_at, START_TIME + serial_transmission_time(frame, 2 * BAUD));
}
