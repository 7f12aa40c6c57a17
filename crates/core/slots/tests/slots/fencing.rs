//! Tests of fencing between two daemons on one disk: the blocks, the polls, and when a poison pill proves a reset.

use hearth_slots::{
    BLOCK_SIZE, BlockDevice, BlockError, DeviceError, DiskError, DiskFencer, DiskHeader, MAX_SLOTS, MailboxPoll,
    PoisonPill, RandomId, ResetSettings, SECTOR_SIZE, StatusBlock, WatchdogKind, init_disk, read_disk,
    required_disk_size, time_until_reset,
};
use hearth_types::{FenceId, NodeName, Timestamp};
use proptest::prelude::*;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

const DISK_ID: RandomId = [7; 16];
const BOOT_A: RandomId = [1; 16];
const BOOT_B: RandomId = [2; 16];
const NANOS_PER_MS: u64 = 1_000_000;

/// One node's path to a shared disk. The path can be broken independently of the others.
#[derive(Clone)]
struct SharedDisk {
    bytes: Rc<RefCell<Vec<u8>>>,
    broken: Rc<Cell<bool>>,
}

impl SharedDisk {
    fn new(slots: u16, owners: &[&str]) -> SharedDisk {
        let size = required_disk_size(slots) as usize;
        let mut disk = SharedDisk { bytes: Rc::new(RefCell::new(vec![0; size])), broken: Rc::default() };
        let owners: Vec<NodeName> = owners.iter().map(|name| NodeName::new(name)).collect();
        init_disk(&mut disk, DISK_ID, slots, &owners).unwrap();
        disk
    }

    /// Returns another path to the same disk.
    fn new_path(&self) -> SharedDisk {
        SharedDisk { bytes: self.bytes.clone(), broken: Rc::default() }
    }
}

impl BlockDevice for SharedDisk {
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
const RESET_SETTINGS: ResetSettings = ResetSettings {
    poll_timeout: Duration::from_secs(6),
    watchdog: WatchdogKind::Hardware,
    reset_timeout: Duration::from_millis(20_001),
};

fn timestamp_ms(ms: u64) -> Timestamp {
    Timestamp(ms * NANOS_PER_MS)
}

fn poll_mailbox(fencer: &mut DiskFencer, disk: &mut SharedDisk, ms: u64) -> Result<MailboxPoll, DiskError> {
    fencer.poll(disk, &RESET_SETTINGS, ms, || timestamp_ms(ms))
}

struct FencerPair {
    a: DiskFencer,
    b: DiskFencer,
    disk_a: SharedDisk,
    disk_b: SharedDisk,
}

/// Returns two nodes that have both polled for two seconds.
fn polling_pair() -> FencerPair {
    let disk_a = SharedDisk::new(4, &["a", "b"]);
    let disk_b = disk_a.new_path();
    let (a, b) = (DiskFencer::new("a".into(), BOOT_A), DiskFencer::new("b".into(), BOOT_B));
    let mut pair = FencerPair { a, b, disk_a, disk_b };
    for ms in [0, 1000, 2000] {
        pair.poll_both(ms);
    }
    pair
}

impl FencerPair {
    fn poll_both(&mut self, ms: u64) {
        assert_eq!(poll_mailbox(&mut self.a, &mut self.disk_a, ms).unwrap().pill, None);
        assert_eq!(poll_mailbox(&mut self.b, &mut self.disk_b, ms).unwrap().pill, None);
    }

    fn fence_b(&mut self, ms: u64, last_contact_ms: u64) -> Result<(), DiskError> {
        let operation = (FenceId(5), &NodeName::new("b"));
        self.a
            .fence(&mut self.disk_a, operation, (ms + 1, ms), Some(timestamp_ms(last_contact_ms)), || timestamp_ms(ms))
    }

    /// Polls node a at time `ms`, and returns the proof if its fence operation has finished.
    fn poll_proof(&mut self, ms: u64) -> Option<String> {
        poll_mailbox(&mut self.a, &mut self.disk_a, ms).unwrap();
        let mut finished = self.a.take_finished_fences();
        assert!(finished.len() < 2);
        finished.pop().map(|(id, proof)| {
            assert_eq!(id, FenceId(5));
            proof
        })
    }
}

#[test]
fn the_target_finds_the_pill_at_its_next_poll() {
    let mut pair = polling_pair();
    pair.fence_b(3000, 2500).unwrap();
    assert_eq!(poll_mailbox(&mut pair.b, &mut pair.disk_b, 3500).unwrap().pill.as_deref(), Some("a"));
    assert_eq!(poll_mailbox(&mut pair.a, &mut pair.disk_a, 3500).unwrap().pill, None, "the sender has no pill");
}

#[test]
fn fencing_is_not_confirmed_before_the_watchdog_of_the_target_fires() {
    let mut pair = polling_pair();
    pair.disk_b.broken.set(true);
    assert!(poll_mailbox(&mut pair.b, &mut pair.disk_b, 2900).is_err());
    pair.fence_b(3000, 2500).unwrap();

    // 6 s of poll timeout, twice 10 s for the watchdog (the kernel pets it once more when the daemon dies), a twentieth
    // for clock drift, and a margin of 1 s.
    assert_eq!(time_until_reset(&RESET_SETTINGS), Duration::from_millis(28_300));
    assert_eq!(pair.poll_proof(3000 + 28_299), None);
    assert!(pair.poll_proof(3000 + 28_300).is_some_and(|proof| proof.contains("reset by its watchdog")));
}

#[test]
fn a_rebooted_node_counts_as_fenced_and_ignores_the_old_pill() {
    let mut pair = polling_pair();
    pair.fence_b(3000, 2500).unwrap();
    assert_eq!(pair.poll_proof(4000), None);

    let mut booted = DiskFencer::new("b".into(), [3; 16]);
    assert_eq!(
        poll_mailbox(&mut booted, &mut pair.disk_b, 5000).unwrap().pill,
        None,
        "the node would reset itself on every boot"
    );
    assert!(pair.poll_proof(5500).is_some_and(|proof| proof.contains("has rebooted since")));
    assert_eq!(poll_mailbox(&mut booted, &mut pair.disk_b, 6000).unwrap().pill, None);

    // A new pill applies to this boot.
    pair.fence_b(7000, 6500).unwrap();
    assert_eq!(poll_mailbox(&mut booted, &mut pair.disk_b, 7500).unwrap().pill.as_deref(), Some("a"));
}

#[test]
fn a_restarted_daemon_obeys_a_pill_for_its_boot() {
    let mut pair = polling_pair();
    pair.fence_b(3000, 2500).unwrap();
    let mut restarted = DiskFencer::new("b".into(), BOOT_B);
    assert_eq!(poll_mailbox(&mut restarted, &mut pair.disk_b, 3500).unwrap().pill.as_deref(), Some("a"));
}

#[test]
fn no_pill_is_written_for_a_node_that_does_not_poll() {
    // Node b has no disk configured, so its status block does not change although it sends heartbeats.
    let mut fresh = polling_pair();
    poll_mailbox(&mut fresh.a, &mut fresh.disk_a, 3000).unwrap();
    let error = fresh.fence_b(40_000, 39_000).unwrap_err();
    assert!(error.to_string().contains("sent heartbeats for"), "{error}");

    // A daemon that has never seen the block change cannot know that b polls.
    let mut restarted_sender = polling_pair();
    restarted_sender.a = DiskFencer::new("a".into(), BOOT_A);
    poll_mailbox(&mut restarted_sender.a, &mut restarted_sender.disk_a, 3000).unwrap();
    let error = restarted_sender.fence_b(3500, 2500).unwrap_err();
    assert!(error.to_string().contains("has not been seen reading"), "{error}");
    let checked = restarted_sender.a.check_target(&"b".into(), None, timestamp_ms(4000));
    assert!(checked.is_err());
}

#[test]
fn a_restarted_sender_can_repeat_its_earlier_pill() {
    let mut pair = polling_pair();
    pair.fence_b(3000, 2500).unwrap();
    pair.a = DiskFencer::new("a".into(), BOOT_A);
    poll_mailbox(&mut pair.a, &mut pair.disk_a, 4000).unwrap();
    pair.fence_b(4500, 2500).unwrap();
    assert_eq!(pair.poll_proof(4500 + 28_299), None, "the wait starts again");
    assert!(pair.poll_proof(4500 + 28_300).is_some());
}

#[test]
fn elapsed_time_proves_nothing_without_a_hardware_watchdog() {
    for watchdog in [WatchdogKind::None, WatchdogKind::Software] {
        let mut pair = polling_pair();
        let settings = ResetSettings { watchdog, ..RESET_SETTINGS };
        pair.b.poll(&mut pair.disk_b, &settings, 0, || timestamp_ms(2500)).unwrap();
        pair.fence_b(3000, 2500).unwrap();
        assert_eq!(pair.poll_proof(300_000), None);
        assert!(pair.a.check_target(&"b".into(), Some(timestamp_ms(2500)), timestamp_ms(3000)).is_err());
        assert!(pair.a.abandon_fence(FenceId(5)).is_some_and(|reason| reason.contains("no hardware watchdog")));
    }
}

/// An older daemon reports only its watchdog's timeout, which does not say how long the reset may really take.
#[test]
fn the_watchdog_timeout_of_an_older_daemon_gets_a_safety_factor() {
    let old_format = ResetSettings { reset_timeout: Duration::from_secs(10), ..RESET_SETTINGS };
    assert_eq!(time_until_reset(&old_format), Duration::from_millis((6000 + 40_000) * 21 / 20 + 1000));
}

/// An abandoned fence operation has no confirmation time. A new operation must wait for the full reset time again.
#[test]
fn the_confirmation_time_of_a_fence_is_known_once_the_pill_is_written() {
    let mut pair = polling_pair();
    assert_eq!(pair.a.proven_at(FenceId(5)), None);
    pair.fence_b(3000, 2500).unwrap();
    assert_eq!(pair.a.proven_at(FenceId(5)), Some(timestamp_ms(3000 + 28_300)));
    assert!(pair.a.abandon_fence(FenceId(5)).is_some());
    assert_eq!(pair.a.proven_at(FenceId(5)), None);
}

#[test]
fn longer_timeouts_reported_after_the_pill_extend_the_wait() {
    let mut pair = polling_pair();
    pair.fence_b(3000, 2500).unwrap();
    let longer = ResetSettings { poll_timeout: Duration::from_secs(60), ..RESET_SETTINGS };
    pair.b.poll(&mut pair.disk_b, &longer, 0, || timestamp_ms(3100)).unwrap();
    assert_eq!(pair.poll_proof(30_000), None);
    assert!(pair.poll_proof(3000 + time_until_reset(&longer).as_millis() as u64).is_some());
}

#[test]
fn a_poll_fails_on_a_reinitialised_disk_or_without_a_slot() {
    let mut pair = polling_pair();
    init_disk(&mut pair.disk_a.new_path(), [9; 16], 4, &["a".into(), "b".into()]).unwrap();
    assert!(poll_mailbox(&mut pair.a, &mut pair.disk_a, 3000).is_err());
    assert!(poll_mailbox(&mut pair.a, &mut pair.disk_a, 4000).is_ok(), "the next poll finds the new slot");
    let mut other = DiskFencer::new("c".into(), [4; 16]);
    let error = poll_mailbox(&mut other, &mut pair.disk_a, 0).unwrap_err();
    assert!(error.to_string().contains("no slot for c"), "{error}");
}

#[test]
fn two_nodes_do_not_fence_each_other() {
    // A node that has received a poison pill must not write one for its peer (R-PAIR-2).
    let mut pair = polling_pair();
    pair.fence_b(3000, 2500).unwrap();
    let operation = (FenceId(6), &NodeName::new("a"));
    let error =
        pair.b.fence(&mut pair.disk_b, operation, (9, 0), Some(timestamp_ms(2500)), || timestamp_ms(3001)).unwrap_err();
    assert!(error.to_string().contains("has received a poison pill itself"), "{error}");
    assert_eq!(poll_mailbox(&mut pair.a, &mut pair.disk_a, 3500).unwrap().pill, None);
}

#[test]
fn a_torn_mailbox_is_never_treated_as_empty() {
    let mut pair = polling_pair();
    pair.fence_b(3000, 2500).unwrap();
    let contents = read_disk(&mut pair.disk_a).unwrap();
    assert!(contents.slots[1].pill.as_ref().is_ok_and(|pill| pill.number == 3001));
    // The mailbox of the second slot follows the header, the four sectors of the first slot, and the status block.
    pair.disk_b.bytes.borrow_mut()[6 * SECTOR_SIZE + 30] ^= 1;
    assert!(poll_mailbox(&mut pair.b, &mut pair.disk_b, 3500).is_err());
}

#[test]
fn an_invalid_header_is_classified() {
    let mut bytes = [0; BLOCK_SIZE];
    assert_eq!(DiskHeader::decode(&bytes), Err(BlockError::Blank));
    bytes[100] = 1;
    assert_eq!(DiskHeader::decode(&bytes), Err(BlockError::Foreign));
    let mut newer = DiskHeader { disk_id: DISK_ID, slot_count: 4 }.encode();
    newer[20] ^= 1;
    assert_eq!(DiskHeader::decode(&newer), Err(BlockError::Torn));
    assert_eq!(DiskHeader::decode(&[0; 100]), Err(BlockError::Torn));
}

fn arbitrary_node_names() -> impl Strategy<Value = Option<NodeName>> {
    prop_oneof![Just(None), "[a-z0-9.-]{1,64}".prop_map(|name| Some(NodeName::new(&name)))]
}

fn arbitrary_status_blocks() -> impl Strategy<Value = StatusBlock> {
    let watchdogs = prop_oneof![Just(WatchdogKind::None), Just(WatchdogKind::Software), Just(WatchdogKind::Hardware)];
    let numbers = (any::<u64>(), any::<u64>(), any::<u64>(), any::<u32>(), any::<u32>());
    (any::<RandomId>(), 0..MAX_SLOTS, arbitrary_node_names(), any::<RandomId>(), watchdogs, numbers).prop_map(
        |(disk_id, slot, owner, boot_id, watchdog, (sequence, wall_ms, ignored_pill, poll_timeout_ms, timeout))| {
            StatusBlock {
                disk_id,
                slot,
                owner,
                boot_id,
                sequence,
                wall_ms,
                settings: ResetSettings {
                    poll_timeout: Duration::from_millis(poll_timeout_ms.into()),
                    watchdog,
                    reset_timeout: Duration::from_millis(timeout.into()),
                },
                ignored_pill,
            }
        },
    )
}

proptest! {
    #[test]
    fn blocks_round_trip(status in arbitrary_status_blocks(), number: u64, sender in arbitrary_node_names(), boot_id: RandomId, slot_count in 0..=MAX_SLOTS) {
        let (disk_id, slot) = (status.disk_id, status.slot);
        prop_assert_eq!(StatusBlock::decode(&status.encode(), disk_id, slot), Ok(status.clone()));
        prop_assert_eq!(StatusBlock::decode(&status.encode(), disk_id, slot + 1), Err(BlockError::Misplaced));
        let pill = PoisonPill { disk_id, slot, number, sender, boot_id, wall_ms: 5 };
        prop_assert_eq!(PoisonPill::decode(&pill.encode(), disk_id, slot), Ok(pill));
        let header = DiskHeader { disk_id, slot_count };
        prop_assert_eq!(DiskHeader::decode(&header.encode()), Ok(header));
    }

    #[test]
    fn every_flipped_bit_is_detected(status in arbitrary_status_blocks(), at in 0..BLOCK_SIZE, bit in 0..8u32) {
        let mut bytes = status.encode();
        bytes[at] ^= 1 << bit;
        prop_assert!(StatusBlock::decode(&bytes, status.disk_id, status.slot).is_err());
    }

    #[test]
    fn arbitrary_bytes_are_rejected_without_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..2 * BLOCK_SIZE)) {
        // The purpose is to find panics. A checksum will not match by chance.
        prop_assert!(DiskHeader::decode(&bytes).is_err());
        prop_assert!(StatusBlock::decode(&bytes, DISK_ID, 0).is_err());
        prop_assert!(PoisonPill::decode(&bytes, DISK_ID, 0).is_err());
    }
}
