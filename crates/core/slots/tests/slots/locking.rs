//! Tests of the disk lock between two nodes. However their accesses interleave, and whichever of them fail, at most one
//! node believes that it holds the lock.

use hearth_slots::{
    BLOCK_SIZE, BlockDevice, BlockError, DeviceError, DiskError, DiskLock, LockBlock, LockOutcome, LockProposal,
    RandomId, SECTOR_SIZE, init_disk, read_disk, required_disk_size,
};
use hearth_types::{DiskLockHolder, DiskLockRequest, NodeName, Timestamp};
use proptest::prelude::*;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

const DISK_ID: RandomId = [7; 16];
const HOLD_REQUEST: DiskLockRequest = DiskLockRequest::Hold { epoch: 3, peer_is_off: false };

/// The fault injected into the next disk access.
#[derive(Clone, Copy, Debug, PartialEq)]
enum DiskFault {
    None,
    /// The access fails without any effect.
    Fails,
    /// A write takes effect but reports a failure. A read returns a torn sector.
    Torn,
}

#[derive(Clone)]
struct FaultyDisk {
    bytes: Rc<RefCell<Vec<u8>>>,
    fault: Rc<Cell<DiskFault>>,
}

impl FaultyDisk {
    fn new() -> FaultyDisk {
        let bytes = Rc::new(RefCell::new(vec![0; required_disk_size(4) as usize]));
        let mut disk = FaultyDisk { bytes, fault: Rc::new(Cell::new(DiskFault::None)) };
        init_disk(&mut disk, DISK_ID, 4, &["a".into(), "b".into()]).unwrap();
        disk
    }
}

impl BlockDevice for FaultyDisk {
    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), DeviceError> {
        buffer.copy_from_slice(&self.bytes.borrow()[offset as usize..][..buffer.len()]);
        match self.fault.get() {
            DiskFault::Fails => Err(DeviceError::new("input/output error")),
            DiskFault::Torn => {
                buffer[100] ^= 0x55;
                Ok(())
            }
            DiskFault::None => Ok(()),
        }
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<(), DeviceError> {
        if self.fault.get() != DiskFault::Fails {
            self.bytes.borrow_mut()[offset as usize..][..bytes.len()].copy_from_slice(bytes);
        }
        if self.fault.get() == DiskFault::None { Ok(()) } else { Err(DeviceError::new("input/output error")) }
    }
}

/// A simulated daemon that competes for the disk lock, with the term in which it believes that it holds the lock.
struct LockNode {
    names: [NodeName; 2],
    lock: DiskLock,
    request: DiskLockRequest,
    /// The request with which the current attempt began, and whether that request still applies.
    attempt: Option<(DiskLockRequest, bool)>,
    held_term: Option<u64>,
}

impl LockNode {
    fn new(local: &str, peer: &str) -> LockNode {
        let names = [NodeName::new(local), NodeName::new(peer)];
        let lock = DiskLock::new(names[0].clone(), names[1].clone());
        LockNode { names, lock, request: DiskLockRequest::Idle, attempt: None, held_term: None }
    }

    fn restart(&mut self) {
        let [local, peer] = self.names.clone();
        (self.lock, self.attempt) = (DiskLock::new(local, peer), None);
    }

    /// Changes the request. Results obtained for the previous request no longer count.
    fn set_request(&mut self, request: DiskLockRequest) {
        if self.request != request {
            self.held_term = None;
            self.attempt = self.attempt.take().map(|(original, _)| (original, false));
            self.request = request;
        }
    }

    fn step(&mut self, disk: &mut FaultyDisk, at: u64) -> Result<Option<LockOutcome>, DiskError> {
        let (request, is_current) = self.attempt.take().unwrap_or_else(|| (self.request.clone(), true));
        let outcome = self.lock.step(disk, &request, at, || Timestamp(at));
        match &outcome {
            Ok(None) => self.attempt = Some((request, is_current)),
            Ok(Some(outcome)) if is_current && request == HOLD_REQUEST => {
                self.held_term = (outcome.holder == DiskLockHolder::Local).then_some(outcome.term);
            }
            _ => {}
        }
        outcome
    }

    /// Runs an attempt to completion.
    fn run_attempt(&mut self, disk: &mut FaultyDisk) -> LockOutcome {
        (0..100).find_map(|at| self.step(disk, at).unwrap()).expect("an attempt ends")
    }
}

fn new_lock_pair() -> (LockNode, LockNode, FaultyDisk) {
    (LockNode::new("a", "b"), LockNode::new("b", "a"), FaultyDisk::new())
}

#[test]
fn the_first_node_to_request_the_lock_holds_it_until_it_releases_it() {
    let (mut a, mut b, mut disk) = new_lock_pair();
    assert_eq!(a.run_attempt(&mut disk).holder, DiskLockHolder::Nobody, "no node has requested the lock");

    a.set_request(HOLD_REQUEST);
    b.set_request(HOLD_REQUEST);
    assert_eq!(a.run_attempt(&mut disk).holder, DiskLockHolder::Local);
    assert_eq!(b.run_attempt(&mut disk).holder, DiskLockHolder::Peer);
    assert_eq!(a.run_attempt(&mut disk).holder, DiskLockHolder::Local, "a second attempt changes nothing");

    b.restart();
    assert_eq!(b.run_attempt(&mut disk).holder, DiskLockHolder::Peer, "the lock survives a restart");
    a.restart();
    assert_eq!(
        a.run_attempt(&mut disk),
        LockOutcome { read_began_at: Timestamp(5), term: 0, holder: DiskLockHolder::Local }
    );

    b.set_request(DiskLockRequest::Release);
    assert_eq!(b.run_attempt(&mut disk).term, 0, "b released a lock that it does not hold");
    a.set_request(DiskLockRequest::Release);
    assert_eq!(
        a.run_attempt(&mut disk),
        LockOutcome { read_began_at: Timestamp(2), term: 1, holder: DiskLockHolder::Nobody }
    );

    b.set_request(HOLD_REQUEST);
    assert_eq!(b.run_attempt(&mut disk).holder, DiskLockHolder::Local, "the lock is available for the next split");
    a.set_request(HOLD_REQUEST);
    assert_eq!(
        a.run_attempt(&mut disk),
        LockOutcome { read_began_at: Timestamp(5), term: 1, holder: DiskLockHolder::Peer }
    );
}

#[test]
fn a_holder_can_release_the_lock_after_a_restart() {
    let (mut a, mut b, mut disk) = new_lock_pair();
    a.set_request(HOLD_REQUEST);
    a.run_attempt(&mut disk);
    a.restart();
    a.set_request(DiskLockRequest::Release);
    assert_eq!(a.run_attempt(&mut disk).term, 1);
    b.set_request(HOLD_REQUEST);
    assert_eq!(b.run_attempt(&mut disk).holder, DiskLockHolder::Local);
}

/// If the Paxos rounds of the two nodes kept interrupting each other, the lock would never be released. The peer would
/// then have to stop its services when the holder dies.
#[test]
fn a_joining_peer_does_not_keep_a_restarted_holder_from_releasing_the_lock() {
    for (head_start, request) in (0..8).flat_map(|at| [(at, DiskLockRequest::Release), (at, HOLD_REQUEST)]) {
        let (mut a, mut b, mut disk) = new_lock_pair();
        a.set_request(HOLD_REQUEST);
        a.run_attempt(&mut disk);
        a.restart();
        a.set_request(DiskLockRequest::Release);
        b.set_request(request);

        let mut is_done = false;
        let result = (0..100).find_map(|at| {
            if at >= head_start && !is_done {
                is_done = b.step(&mut disk, at).unwrap().is_some();
            }
            a.step(&mut disk, at).unwrap()
        });
        assert_eq!(result.map(|outcome| outcome.term), Some(1), "with a head start of {head_start} accesses");
    }
}

#[test]
fn the_lock_can_be_taken_from_a_powered_off_holder() {
    let (mut a, mut b, mut disk) = new_lock_pair();
    a.set_request(HOLD_REQUEST);
    a.run_attempt(&mut disk);
    b.set_request(DiskLockRequest::Hold { epoch: 3, peer_is_off: true });
    assert_eq!(b.run_attempt(&mut disk).holder, DiskLockHolder::Local);
    assert_eq!(
        a.run_attempt(&mut disk).holder,
        DiskLockHolder::Peer,
        "the former holder must see that it lost the lock"
    );
}

/// Harm: two hosts with the same node name both hold the lock, and both continue without the peer.
#[test]
fn a_node_does_not_adopt_the_lock_of_another_host_with_its_name() {
    let (mut a, _, mut disk) = new_lock_pair();
    let mut clone = LockNode::new("a", "b");
    for node in [&mut a, &mut clone] {
        node.set_request(HOLD_REQUEST);
        assert_eq!(node.run_attempt(&mut disk).holder, DiskLockHolder::Local);
    }

    for attempt in 0..3 {
        let result = (0..100).find_map(|at| a.step(&mut disk, at).transpose());
        assert_eq!(result, Some(Err(DiskError::ForeignLockWrite("a".into()))), "attempt {attempt}");
    }

    // The operator has switched the other host off.
    a.restart();
    assert_eq!(a.run_attempt(&mut disk).holder, DiskLockHolder::Local);
}

#[test]
fn a_delayed_vote_does_not_create_two_holders() {
    let (mut a, mut b, mut disk) = new_lock_pair();
    a.set_request(HOLD_REQUEST);
    b.set_request(HOLD_REQUEST);
    // Node a has promised and found no vote, and stalls before it writes its own vote.
    for at in 0..4 {
        assert_eq!(a.step(&mut disk, at), Ok(None));
    }
    assert_eq!(b.run_attempt(&mut disk).holder, DiskLockHolder::Local);
    assert_eq!(a.run_attempt(&mut disk).holder, DiskLockHolder::Peer);
}

#[test]
fn a_failing_disk_grants_no_lock_until_it_recovers() {
    let (mut a, _, mut disk) = new_lock_pair();
    a.set_request(HOLD_REQUEST);
    for fault in [DiskFault::Fails, DiskFault::Torn] {
        disk.fault.set(fault);
        assert!(a.step(&mut disk, 0).is_err(), "{fault:?}");
    }
    disk.fault.set(DiskFault::None);
    assert_eq!(a.run_attempt(&mut disk).holder, DiskLockHolder::Local);
}

#[test]
fn a_reinitialised_disk_voids_the_lock() {
    let (mut a, mut b, mut disk) = new_lock_pair();
    a.set_request(HOLD_REQUEST);
    a.run_attempt(&mut disk);
    init_disk(&mut disk.clone(), [9; 16], 4, &["a".into(), "b".into()]).unwrap();
    b.set_request(HOLD_REQUEST);
    assert_eq!(b.run_attempt(&mut disk).holder, DiskLockHolder::Local);
    assert_eq!(a.run_attempt(&mut disk).holder, DiskLockHolder::Peer);
    init_disk(&mut disk.clone(), [8; 16], 4, &["a".into(), "c".into()]).unwrap();
    let error = (0..9).find_map(|at| a.step(&mut disk, at).err()).unwrap();
    assert!(error.to_string().contains("no slot for b"), "{error}");
}

#[test]
fn the_lock_appears_in_the_disk_contents() {
    let (mut a, _, mut disk) = new_lock_pair();
    a.set_request(HOLD_REQUEST);
    a.run_attempt(&mut disk);
    let contents = read_disk(&mut disk).unwrap();
    assert_eq!(contents.slots[0].lock.as_ref().unwrap().proposal, Some(LockProposal { node: "a".into(), epoch: 3 }));
    assert_eq!(contents.slots[1].lock, Ok(LockBlock::empty(DISK_ID, 1, 0)));
}

/// An event on the node with the given index: a disk access, a new request, or a restart.
#[derive(Clone, Debug)]
enum LockEvent {
    Step(usize, DiskFault),
    Request(usize, DiskLockRequest),
    Restart(usize),
}

fn arbitrary_lock_events() -> impl Strategy<Value = Vec<LockEvent>> {
    let fault = prop_oneof![16 => Just(DiskFault::None), 1 => Just(DiskFault::Fails), 1 => Just(DiskFault::Torn)];
    let request =
        prop_oneof![3 => Just(HOLD_REQUEST), 1 => Just(DiskLockRequest::Release), 1 => Just(DiskLockRequest::Idle)];
    let action = prop_oneof![
        30 => (0..2usize, fault).prop_map(|(index, fault)| LockEvent::Step(index, fault)),
        2 => (0..2usize, request).prop_map(|(index, request)| LockEvent::Request(index, request)),
        1 => (0..2usize).prop_map(LockEvent::Restart),
    ];
    proptest::collection::vec(action, 1..400)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, ..ProptestConfig::default() })]

    #[test]
    fn the_lock_never_has_two_holders(actions in arbitrary_lock_events()) {
        let (mut a, mut b, mut disk) = new_lock_pair();
        a.set_request(HOLD_REQUEST);
        b.set_request(HOLD_REQUEST);
        for (at, action) in actions.into_iter().enumerate() {
            let (LockEvent::Step(index, _) | LockEvent::Request(index, _) | LockEvent::Restart(index)) = &action;
            let node = if *index == 0 { &mut a } else { &mut b };
            match action {
                LockEvent::Step(_, fault) => {
                    disk.fault.set(fault);
                    let _ = node.step(&mut disk, at as u64);
                }
                LockEvent::Request(_, request) => node.set_request(request),
                // The resources keep running, so the new daemon relies on the same lock as the previous one.
                LockEvent::Restart(_) => node.restart(),
            }
            prop_assert!(a.held_term.is_none() || b.held_term.is_none(), "both hold it: {:?} and {:?}", a.held_term, b.held_term);
        }
        // Afterwards the lock can still be released and acquired.
        disk.fault.set(DiskFault::None);
        for node in [&mut a, &mut b] {
            node.attempt = None;
            node.set_request(DiskLockRequest::Release);
            node.restart();
        }
        let _ = (a.run_attempt(&mut disk), b.run_attempt(&mut disk), a.run_attempt(&mut disk), b.run_attempt(&mut disk));
        b.set_request(HOLD_REQUEST);
        prop_assert_eq!(b.run_attempt(&mut disk).holder, DiskLockHolder::Local);
    }

    #[test]
    fn lock_blocks_round_trip(
        slot in 0..32u16,
        term: u64,
        rounds: (u64, u64),
        name in "[a-z0-9.-]{1,64}",
        numbers: (u64, u64),
    ) {
        let (promised_round, voted_round) = (rounds.0.max(rounds.1), rounds.0.min(rounds.1));
        let proposal = (voted_round > 0).then(|| LockProposal { node: NodeName::new(&name), epoch: numbers.0 });
        let block = LockBlock { disk_id: DISK_ID, slot, term, promised_round, voted_round, proposal, wall_ms: numbers.1 };
        prop_assert_eq!(LockBlock::decode(&block.encode(), DISK_ID, slot), Ok(block.clone()));
        prop_assert_eq!(LockBlock::decode(&block.encode(), DISK_ID, slot + 1), Err(BlockError::Misplaced));
    }

    #[test]
    fn arbitrary_bytes_are_rejected_without_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..2 * BLOCK_SIZE)) {
        prop_assert!(LockBlock::decode(&bytes, DISK_ID, 0).is_err() || bytes.iter().take(BLOCK_SIZE).all(|byte| *byte == 0));
    }
}

/// The lock block is the third sector of a slot. A disk initialised by an older release has zeros there.
#[test]
fn a_disk_without_lock_blocks_is_usable() {
    let (mut a, _, mut disk) = new_lock_pair();
    for slot in 0..4 {
        let at = (3 + 4 * slot) * SECTOR_SIZE;
        assert!(disk.bytes.borrow()[at..].starts_with(b"HRTHCLAM"));
        disk.bytes.borrow_mut()[at..at + SECTOR_SIZE].fill(0);
    }
    a.set_request(HOLD_REQUEST);
    assert_eq!(a.run_attempt(&mut disk).holder, DiskLockHolder::Local);
}
