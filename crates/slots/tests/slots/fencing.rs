//! Tests of fencing between two daemons on one disk: the blocks, the polls, and when a poison pill proves a reset.

use hearth_slots::{
    BLOCK_SIZE, BlockError, Device, DeviceError, DiskError, DiskFencer, Header, Id, MAX_SLOTS, MailboxPoll, Pill,
    ResetSettings, SECTOR_SIZE, StatusBlock, WatchdogKind, init_disk, read_disk, required_size, time_until_reset,
};
use hearth_types::{FenceId, NodeName, Timestamp};
use proptest::prelude::*;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

const DISK: Id = [7; 16];
const BOOT_A: Id = [1; 16];
const BOOT_B: Id = [2; 16];
const MS: u64 = 1_000_000;

/// One node's path to a shared disk. The path can be broken independently of the others.
#[derive(Clone)]
struct SharedDisk {
    bytes: Rc<RefCell<Vec<u8>>>,
    broken: Rc<Cell<bool>>,
}

impl SharedDisk {
    fn new(slots: u16, owners: &[&str]) -> SharedDisk {
        let size = required_size(slots) as usize;
        let mut disk = SharedDisk { bytes: Rc::new(RefCell::new(vec![0; size])), broken: Rc::default() };
        let owners: Vec<NodeName> = owners.iter().map(|name| NodeName::new(name)).collect();
        init_disk(&mut disk, DISK, slots, &owners).unwrap();
        disk
    }

    /// Returns another path to the same disk.
    fn path(&self) -> SharedDisk {
        SharedDisk { bytes: self.bytes.clone(), broken: Rc::default() }
    }
}

impl Device for SharedDisk {
    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), DeviceError> {
        if self.broken.get() {
            return Err(DeviceError::new("input/output error"));
        }
        buffer.copy_from_slice(&self.bytes.borrow()[offset as usize..][..buffer.len()]);
        Ok(())
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<(), DeviceError> {
        if self.broken.get() {
            return Err(DeviceError::new("input/output error"));
        }
        self.bytes.borrow_mut()[offset as usize..][..bytes.len()].copy_from_slice(bytes);
        Ok(())
    }
}

/// The settings of a node with a watchdog timeout of 10 s, with the reset time encoded as a daemon reports it.
const SETTINGS: ResetSettings = ResetSettings {
    poll_timeout: Duration::from_secs(6),
    watchdog: WatchdogKind::Hardware,
    timeout: Duration::from_millis(20_001),
};

fn at(ms: u64) -> Timestamp {
    Timestamp(ms * MS)
}

fn poll(fencer: &mut DiskFencer, disk: &mut SharedDisk, ms: u64) -> Result<MailboxPoll, DiskError> {
    fencer.poll(disk, &SETTINGS, ms, || at(ms))
}

struct Pair {
    a: DiskFencer,
    b: DiskFencer,
    disk_a: SharedDisk,
    disk_b: SharedDisk,
}

/// Returns two nodes that have both polled for two seconds.
fn pair() -> Pair {
    let disk_a = SharedDisk::new(4, &["a", "b"]);
    let disk_b = disk_a.path();
    let (a, b) = (DiskFencer::new("a".into(), BOOT_A), DiskFencer::new("b".into(), BOOT_B));
    let mut pair = Pair { a, b, disk_a, disk_b };
    for ms in [0, 1000, 2000] {
        pair.poll_both(ms);
    }
    pair
}

impl Pair {
    fn poll_both(&mut self, ms: u64) {
        assert_eq!(poll(&mut self.a, &mut self.disk_a, ms).unwrap().pill, None);
        assert_eq!(poll(&mut self.b, &mut self.disk_b, ms).unwrap().pill, None);
    }

    fn fence_b(&mut self, ms: u64, last_contact_ms: u64) -> Result<(), DiskError> {
        let operation = (FenceId(5), &NodeName::new("b"));
        self.a.fence(&mut self.disk_a, operation, (ms + 1, ms), Some(at(last_contact_ms)), || at(ms))
    }

    /// Polls node a at time `ms`, and returns the proof if its fence operation has finished.
    fn poll_proof(&mut self, ms: u64) -> Option<String> {
        poll(&mut self.a, &mut self.disk_a, ms).unwrap();
        let mut ended = self.a.take_finished();
        assert!(ended.len() < 2);
        ended.pop().map(|(id, proof)| {
            assert_eq!(id, FenceId(5));
            proof
        })
    }
}

#[test]
fn the_target_finds_the_pill_at_its_next_poll() {
    let mut pair = pair();
    pair.fence_b(3000, 2500).unwrap();
    assert_eq!(poll(&mut pair.b, &mut pair.disk_b, 3500).unwrap().pill.as_deref(), Some("a"));
    assert_eq!(poll(&mut pair.a, &mut pair.disk_a, 3500).unwrap().pill, None, "the sender has no pill");
}

#[test]
fn a_pill_is_not_proven_before_a_node_that_cannot_read_it_is_reset() {
    let mut pair = pair();
    pair.disk_b.broken.set(true);
    assert!(poll(&mut pair.b, &mut pair.disk_b, 2900).is_err());
    pair.fence_b(3000, 2500).unwrap();

    // 6 s of poll timeout, twice 10 s for the watchdog (the kernel pets it once more when the daemon dies), a twentieth
    // for clock drift, and a margin of 1 s.
    assert_eq!(time_until_reset(&SETTINGS), Duration::from_millis(28_300));
    assert_eq!(pair.poll_proof(3000 + 28_299), None);
    assert!(pair.poll_proof(3000 + 28_300).is_some_and(|proof| proof.contains("reset by its watchdog")));
}

#[test]
fn a_rebooted_node_counts_as_fenced_and_ignores_the_old_pill() {
    let mut pair = pair();
    pair.fence_b(3000, 2500).unwrap();
    assert_eq!(pair.poll_proof(4000), None);

    let mut booted = DiskFencer::new("b".into(), [3; 16]);
    assert_eq!(
        poll(&mut booted, &mut pair.disk_b, 5000).unwrap().pill,
        None,
        "the node would reset itself on every boot"
    );
    assert!(pair.poll_proof(5500).is_some_and(|proof| proof.contains("has rebooted since")));
    assert_eq!(poll(&mut booted, &mut pair.disk_b, 6000).unwrap().pill, None);

    // A new pill applies to this boot.
    pair.fence_b(7000, 6500).unwrap();
    assert_eq!(poll(&mut booted, &mut pair.disk_b, 7500).unwrap().pill.as_deref(), Some("a"));
}

#[test]
fn a_restarted_daemon_obeys_a_pill_for_its_boot() {
    let mut pair = pair();
    pair.fence_b(3000, 2500).unwrap();
    let mut restarted = DiskFencer::new("b".into(), BOOT_B);
    assert_eq!(poll(&mut restarted, &mut pair.disk_b, 3500).unwrap().pill.as_deref(), Some("a"));
}

#[test]
fn no_pill_is_written_for_a_node_that_does_not_poll() {
    // Node b has no disk configured, so its status block does not change although it sends heartbeats.
    let mut fresh = pair();
    poll(&mut fresh.a, &mut fresh.disk_a, 3000).unwrap();
    let error = fresh.fence_b(40_000, 39_000).unwrap_err();
    assert!(error.to_string().contains("sent heartbeats for"), "{error}");

    // A daemon that has never seen the block change cannot know that b polls.
    let mut restarted_sender = pair();
    restarted_sender.a = DiskFencer::new("a".into(), BOOT_A);
    poll(&mut restarted_sender.a, &mut restarted_sender.disk_a, 3000).unwrap();
    let error = restarted_sender.fence_b(3500, 2500).unwrap_err();
    assert!(error.to_string().contains("has not been seen reading"), "{error}");
    let checked = restarted_sender.a.check(&"b".into(), None, at(4000));
    assert!(checked.is_err());
}

#[test]
fn a_restarted_sender_can_repeat_its_earlier_pill() {
    let mut pair = pair();
    pair.fence_b(3000, 2500).unwrap();
    pair.a = DiskFencer::new("a".into(), BOOT_A);
    poll(&mut pair.a, &mut pair.disk_a, 4000).unwrap();
    pair.fence_b(4500, 2500).unwrap();
    assert_eq!(pair.poll_proof(4500 + 28_299), None, "the wait starts again");
    assert!(pair.poll_proof(4500 + 28_300).is_some());
}

#[test]
fn elapsed_time_proves_nothing_without_a_hardware_watchdog() {
    for watchdog in [WatchdogKind::None, WatchdogKind::Software] {
        let mut pair = pair();
        let settings = ResetSettings { watchdog, ..SETTINGS };
        pair.b.poll(&mut pair.disk_b, &settings, 0, || at(2500)).unwrap();
        pair.fence_b(3000, 2500).unwrap();
        assert_eq!(pair.poll_proof(300_000), None);
        assert!(pair.a.check(&"b".into(), Some(at(2500)), at(3000)).is_err());
        assert!(pair.a.abandon(FenceId(5)).is_some_and(|reason| reason.contains("no hardware watchdog")));
    }
}

/// An older daemon reports only its watchdog's timeout, which does not say how long the reset may really take.
#[test]
fn the_bare_timeout_of_an_older_daemon_is_not_trusted_as_its_reset_time() {
    let old_format = ResetSettings { timeout: Duration::from_secs(10), ..SETTINGS };
    assert_eq!(time_until_reset(&old_format), Duration::from_millis((6000 + 40_000) * 21 / 20 + 1000));
}

/// An abandoned fence operation has to start again, and so does its wait.
#[test]
fn the_time_of_proof_is_known_once_the_pill_is_written() {
    let mut pair = pair();
    assert_eq!(pair.a.proven_at(FenceId(5)), None);
    pair.fence_b(3000, 2500).unwrap();
    assert_eq!(pair.a.proven_at(FenceId(5)), Some(at(3000 + 28_300)));
    assert!(pair.a.abandon(FenceId(5)).is_some());
    assert_eq!(pair.a.proven_at(FenceId(5)), None);
}

#[test]
fn longer_timeouts_reported_after_the_pill_extend_the_wait() {
    let mut pair = pair();
    pair.fence_b(3000, 2500).unwrap();
    let longer = ResetSettings { poll_timeout: Duration::from_secs(60), ..SETTINGS };
    pair.b.poll(&mut pair.disk_b, &longer, 0, || at(3100)).unwrap();
    assert_eq!(pair.poll_proof(30_000), None);
    assert!(pair.poll_proof(3000 + time_until_reset(&longer).as_millis() as u64).is_some());
}

#[test]
fn a_poll_fails_on_a_reinitialised_disk_or_without_a_slot() {
    let mut pair = pair();
    init_disk(&mut pair.disk_a.path(), [9; 16], 4, &["a".into(), "b".into()]).unwrap();
    assert!(poll(&mut pair.a, &mut pair.disk_a, 3000).is_err());
    assert!(poll(&mut pair.a, &mut pair.disk_a, 4000).is_ok(), "the next poll finds the new slot");
    let mut other = DiskFencer::new("c".into(), [4; 16]);
    let error = poll(&mut other, &mut pair.disk_a, 0).unwrap_err();
    assert!(error.to_string().contains("no slot for c"), "{error}");
}

#[test]
fn two_nodes_do_not_fence_each_other() {
    // R-PAIR-2
    let mut pair = pair();
    pair.fence_b(3000, 2500).unwrap();
    let operation = (FenceId(6), &NodeName::new("a"));
    let error = pair.b.fence(&mut pair.disk_b, operation, (9, 0), Some(at(2500)), || at(3001)).unwrap_err();
    assert!(error.to_string().contains("has received a poison pill itself"), "{error}");
    assert_eq!(poll(&mut pair.a, &mut pair.disk_a, 3500).unwrap().pill, None);
}

#[test]
fn a_torn_mailbox_is_never_treated_as_empty() {
    let mut pair = pair();
    pair.fence_b(3000, 2500).unwrap();
    let contents = read_disk(&mut pair.disk_a).unwrap();
    assert!(contents.slots[1].pill.as_ref().is_ok_and(|pill| pill.number == 3001));
    // The mailbox of the second slot follows the header, the four sectors of the first slot, and the status block.
    pair.disk_b.bytes.borrow_mut()[6 * SECTOR_SIZE + 30] ^= 1;
    assert!(poll(&mut pair.b, &mut pair.disk_b, 3500).is_err());
}

#[test]
fn an_invalid_header_is_classified() {
    let mut bytes = [0; BLOCK_SIZE];
    assert_eq!(Header::decode(&bytes), Err(BlockError::Blank));
    bytes[100] = 1;
    assert_eq!(Header::decode(&bytes), Err(BlockError::Foreign));
    let mut newer = Header { disk: DISK, slots: 4 }.encode();
    newer[20] ^= 1;
    assert_eq!(Header::decode(&newer), Err(BlockError::Torn));
    assert_eq!(Header::decode(&[0; 100]), Err(BlockError::Torn));
}

fn names() -> impl Strategy<Value = Option<NodeName>> {
    prop_oneof![Just(None), "[a-z0-9.-]{1,64}".prop_map(|name| Some(NodeName::new(&name)))]
}

fn status_blocks() -> impl Strategy<Value = StatusBlock> {
    let watchdogs = prop_oneof![Just(WatchdogKind::None), Just(WatchdogKind::Software), Just(WatchdogKind::Hardware)];
    let numbers = (any::<u64>(), any::<u64>(), any::<u64>(), any::<u32>(), any::<u32>());
    (any::<Id>(), 0..MAX_SLOTS, names(), any::<Id>(), watchdogs, numbers).prop_map(
        |(disk, slot, owner, boot, watchdog, (sequence, wall_ms, ignored_pill, patience, timeout))| StatusBlock {
            disk,
            slot,
            owner,
            boot,
            sequence,
            wall_ms,
            settings: ResetSettings {
                poll_timeout: Duration::from_millis(patience.into()),
                watchdog,
                timeout: Duration::from_millis(timeout.into()),
            },
            ignored_pill,
        },
    )
}

proptest! {
    #[test]
    fn blocks_round_trip(status in status_blocks(), number: u64, sender in names(), boot: Id, slots in 0..=MAX_SLOTS) {
        let (disk, slot) = (status.disk, status.slot);
        prop_assert_eq!(StatusBlock::decode(&status.encode(), disk, slot), Ok(status.clone()));
        prop_assert_eq!(StatusBlock::decode(&status.encode(), disk, slot + 1), Err(BlockError::Misplaced));
        let pill = Pill { disk, slot, number, sender, boot, wall_ms: 5 };
        prop_assert_eq!(Pill::decode(&pill.encode(), disk, slot), Ok(pill));
        let header = Header { disk, slots };
        prop_assert_eq!(Header::decode(&header.encode()), Ok(header));
    }

    #[test]
    fn every_flipped_bit_is_detected(status in status_blocks(), at in 0..BLOCK_SIZE, bit in 0..8u32) {
        let mut bytes = status.encode();
        bytes[at] ^= 1 << bit;
        prop_assert!(StatusBlock::decode(&bytes, status.disk, status.slot).is_err());
    }

    #[test]
    fn arbitrary_bytes_are_rejected_without_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..2 * BLOCK_SIZE)) {
        // The purpose is to find panics. A checksum will not match by chance.
        prop_assert!(Header::decode(&bytes).is_err());
        prop_assert!(StatusBlock::decode(&bytes, DISK, 0).is_err());
        prop_assert!(Pill::decode(&bytes, DISK, 0).is_err());
    }
}
