//! One node's side of the disk lock: Disk Paxos between two nodes on one disk, one access at a time.
//!
//! A round has two phases. To promise, the node writes its block with a round number above all that it has seen, and
//! reads the peer's block. To vote, it writes the proposal of the highest vote that it read (or proposes itself if
//! there is none), and reads the peer's block again. If the peer has not promised a higher round by then, the proposal
//! is decided for the whole term.

use crate::blocks::StatusBlock;
use crate::device::BlockDevice;
use crate::error::DiskError;
use crate::layout::{lock_offset, read_header, read_sectors, status_offset, write_block};
use crate::lock_block::{LockBlock, LockProposal};
use crate::{MAX_SLOTS, RandomId};
use hearth_types::{DiskLockHolder, DiskLockRequest, NodeName, Timestamp};

/// The maximum number of Disk Paxos rounds in one attempt to acquire the lock. After that, the node yields to the peer.
const MAX_ACQUIRE_ROUNDS: u32 = 3;
/// The maximum number of Disk Paxos rounds in one attempt to release the lock. It is higher than the limit for
/// acquiring, so that the release outlasts a competing attempt by the peer. An attempt that gives up reports no holder,
/// so the release would not be retried for several seconds.
const MAX_RELEASE_ROUNDS: u32 = 2 * MAX_ACQUIRE_ROUNDS;

/// The result of a completed attempt to acquire, read or release the disk lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockOutcome {
    /// The time just before the last read began. The result does not reflect later writes.
    pub read_began_at: Timestamp,
    /// The term that the result applies to.
    pub term: u64,
    /// The holder of the lock, as far as this node has learned.
    pub holder: DiskLockHolder,
}

/// The id of the disk, and the slots of both nodes on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SlotLocations {
    disk_id: RandomId,
    local_slot: u16,
    peer_slot: u16,
}

/// A phase of a Disk Paxos round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PaxosPhase {
    Promise,
    Vote,
}

/// The next disk access of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NextAccess {
    LocateSlots,
    InspectBlocks,
    Write(PaxosPhase),
    Read(PaxosPhase),
    /// Start the next term of the lock, which frees the lock.
    OpenTerm,
    /// Rewrite the local block unchanged, to verify that the disk is writable.
    TestWrite(Timestamp),
}

/// One node's state in the disk lock protocol.
#[derive(Clone)]
pub struct DiskLock {
    local: NodeName,
    peer: NodeName,
    locations: Option<SlotLocations>,
    /// This node's lock block as last written, even if that write is not known to be durable. `None` until this daemon
    /// has read the block from the disk.
    local_block: Option<LockBlock>,
    /// The term and the decided proposal for the lock holder, once this daemon has learned the decision.
    decided: Option<(u64, LockProposal)>,
    next_access: NextAccess,
    rounds_started: u32,
}

impl DiskLock {
    /// Creates the state of the node `local`, which competes for the lock with `peer`.
    pub fn new(local: NodeName, peer: NodeName) -> DiskLock {
        DiskLock {
            local,
            peer,
            locations: None,
            local_block: None,
            decided: None,
            next_access: NextAccess::LocateSlots,
            rounds_started: 0,
        }
    }

    /// Performs the next disk access of an attempt, blocking until it completes. Returns `None` if the attempt needs
    /// more steps.
    ///
    /// # Errors
    /// The attempt has ended without a result.
    pub fn step(
        &mut self,
        disk: &mut impl BlockDevice,
        request: &DiskLockRequest,
        wall_ms: u64,
        clock: impl Fn() -> Timestamp,
    ) -> Result<Option<LockOutcome>, DiskError> {
        let result = self.perform_next_access(disk, request, wall_ms, &clock);
        if !matches!(result, Ok(None)) {
            self.next_access = NextAccess::LocateSlots;
            self.rounds_started = 0;
        }
        if result.is_err() {
            self.locations = None;
        }
        result
    }

    fn perform_next_access(
        &mut self,
        disk: &mut impl BlockDevice,
        request: &DiskLockRequest,
        wall_ms: u64,
        clock: &impl Fn() -> Timestamp,
    ) -> Result<Option<LockOutcome>, DiskError> {
        let Some(locations) = self.locations else { return self.begin_attempt(disk) };
        match self.next_access {
            NextAccess::LocateSlots => self.begin_attempt(disk),
            NextAccess::InspectBlocks => {
                let read_began_at = clock();
                let (stored, peer_block) = read_blocks(disk, locations)?;
                self.plan_attempt(read_began_at, stored, peer_block, request)
            }
            NextAccess::Write(phase) => {
                self.write_local_block(disk, locations, wall_ms)?;
                self.next_access = NextAccess::Read(phase);
                Ok(None)
            }
            NextAccess::Read(phase) => {
                let read_began_at = clock();
                let (stored, peer_block) = read_blocks(disk, locations)?;
                self.evaluate_phase(read_began_at, phase, &stored, &peer_block, request)
            }
            NextAccess::OpenTerm => {
                let term = self.local_block.as_ref().map_or(0, |local_block| local_block.term) + 1;
                self.local_block = Some(LockBlock::empty(locations.disk_id, locations.local_slot, term));
                self.decided = None;
                self.write_local_block(disk, locations, wall_ms)?;
                if matches!(request, DiskLockRequest::Hold { .. }) {
                    self.next_access = NextAccess::InspectBlocks;
                    return Ok(None);
                }
                Ok(Some(LockOutcome { read_began_at: clock(), term, holder: DiskLockHolder::Nobody }))
            }
            NextAccess::TestWrite(read_began_at) => {
                self.write_local_block(disk, locations, wall_ms)?;
                Ok(Some(self.outcome(read_began_at)))
            }
        }
    }

    fn begin_attempt(&mut self, disk: &mut impl BlockDevice) -> Result<Option<LockOutcome>, DiskError> {
        self.locate_slots(disk)?;
        self.next_access = NextAccess::InspectBlocks;
        Ok(None)
    }

    /// Reads the disk's id, and locates both slots unless they are already known for this disk.
    fn locate_slots(&mut self, disk: &mut impl BlockDevice) -> Result<(), DiskError> {
        let header = read_header(disk)?;
        if self.local_block.as_ref().is_some_and(|local_block| local_block.disk_id != header.disk_id) {
            // A lock from a different disk, or from before the disk was reinitialised, is void.
            self.local_block = None;
            self.decided = None;
            self.locations = None;
        }
        if self.locations.is_some_and(|locations| locations.disk_id == header.disk_id) {
            return Ok(());
        }

        let (mut local_slot, mut peer_slot) = (None, None);
        for slot in 0..header.slot_count {
            let bytes = read_sectors(disk, status_offset(slot), 1)?;
            let Ok(status) = StatusBlock::decode(&bytes, header.disk_id, slot) else { continue };
            match status.owner {
                Some(owner) if owner == self.local => local_slot = Some(slot),
                Some(owner) if owner == self.peer => peer_slot = Some(slot),
                _ => {}
            }
        }

        let missing = |name: &NodeName| DiskError::NoSlot(name.clone());
        let local_slot = local_slot.ok_or_else(|| missing(&self.local))?;
        let peer_slot = peer_slot.ok_or_else(|| missing(&self.peer))?;
        self.locations = Some(SlotLocations { disk_id: header.disk_id, local_slot, peer_slot });
        Ok(())
    }

    fn write_local_block(
        &mut self,
        disk: &mut impl BlockDevice,
        locations: SlotLocations,
        wall_ms: u64,
    ) -> Result<(), DiskError> {
        let Some(local_block) = self.local_block.as_mut() else { return Ok(()) };
        local_block.wall_ms = wall_ms;
        write_block(disk, lock_offset(locations.local_slot), &local_block.encode())
    }

    /// Chooses how to continue an attempt, given the two blocks that were read at its start.
    fn plan_attempt(
        &mut self,
        read_began_at: Timestamp,
        stored: LockBlock,
        peer_block: LockBlock,
        request: &DiskLockRequest,
    ) -> Result<Option<LockOutcome>, DiskError> {
        let last_written = self.local_block.clone().unwrap_or_else(|| stored.clone());
        if stored.progress() > last_written.progress() {
            // Keep the local block, so that later attempts fail too. Otherwise they would adopt the other host's
            // vote, and both hosts would hold the lock.
            return Err(DiskError::ForeignLockWrite(self.local.clone()));
        }

        let is_stored = stored.progress() == last_written.progress();
        // A node that sees a higher term never again participates in a lower one.
        let local_block = if peer_block.term > last_written.term {
            LockBlock::empty(last_written.disk_id, last_written.slot, peer_block.term)
        } else {
            last_written
        };
        let term = local_block.term;
        let proposes_local =
            |block: &LockBlock| block.proposal.as_ref().is_some_and(|proposal| proposal.node == self.local);
        let may_hold_lock = proposes_local(&local_block) || (peer_block.term == term && proposes_local(&peer_block));
        self.local_block = Some(local_block);

        let decided = self.decided.take().filter(|(decided_term, _)| *decided_term == term && is_stored);
        self.decided = decided;

        let holder = self.outcome(read_began_at).holder;
        self.next_access = match (request, &holder) {
            _ if should_end_term(request, &holder) => NextAccess::OpenTerm,
            (DiskLockRequest::Hold { .. }, DiskLockHolder::Local | DiskLockHolder::Peer) => {
                return Ok(Some(self.outcome(read_began_at)));
            }
            (DiskLockRequest::Hold { .. }, DiskLockHolder::Nobody) => self.begin_round(&peer_block),
            // If this node may hold the lock, it must run a round to find out, because only the holder can release the
            // lock. A node that cannot be the holder starts no round, because that would only interrupt the holder's
            // round.
            (DiskLockRequest::Release, DiskLockHolder::Nobody) if may_hold_lock => self.begin_round(&peer_block),
            _ => NextAccess::TestWrite(read_began_at),
        };
        Ok(None)
    }

    /// Starts a Disk Paxos round with a number above all rounds seen so far. The number includes the slot index, which
    /// makes it unique to this node.
    fn begin_round(&mut self, peer_block: &LockBlock) -> NextAccess {
        let Some(local_block) = self.local_block.as_mut() else { return NextAccess::InspectBlocks };
        let highest_round = if peer_block.term == local_block.term {
            local_block.promised_round.max(peer_block.promised_round)
        } else {
            local_block.promised_round
        };
        let max_slots = u64::from(MAX_SLOTS);
        local_block.promised_round = (highest_round / max_slots + 1) * max_slots + u64::from(local_block.slot);
        self.rounds_started += 1;
        NextAccess::Write(PaxosPhase::Promise)
    }

    /// Evaluates the blocks read after a phase's write: retries if the peer has overtaken this round, and otherwise
    /// votes or decides.
    fn evaluate_phase(
        &mut self,
        read_began_at: Timestamp,
        phase: PaxosPhase,
        stored: &LockBlock,
        peer_block: &LockBlock,
        request: &DiskLockRequest,
    ) -> Result<Option<LockOutcome>, DiskError> {
        let Some(local_block) = self.local_block.as_mut().filter(|local_block| *local_block == stored) else {
            return Err(DiskError::LockMismatch(self.local.clone()));
        };

        let is_peer_term_newer = peer_block.term > local_block.term;
        let has_peer_promised_higher =
            peer_block.term == local_block.term && peer_block.promised_round > local_block.promised_round;
        if is_peer_term_newer || has_peer_promised_higher {
            let limit = if *request == DiskLockRequest::Release { MAX_RELEASE_ROUNDS } else { MAX_ACQUIRE_ROUNDS };
            if self.rounds_started >= limit {
                return Ok(Some(LockOutcome { read_began_at, term: local_block.term, holder: DiskLockHolder::Nobody }));
            }
            self.next_access =
                if is_peer_term_newer { NextAccess::InspectBlocks } else { self.begin_round(peer_block) };
            return Ok(None);
        }

        let peer_vote =
            (peer_block.term == local_block.term).then_some((peer_block.voted_round, peer_block.proposal.as_ref()));
        let highest_vote = peer_vote
            .into_iter()
            .chain([(local_block.voted_round, local_block.proposal.as_ref())])
            .max_by_key(|(voted, _)| *voted);
        match (phase, highest_vote.and_then(|(_, proposal)| proposal).cloned()) {
            (PaxosPhase::Promise, adopted) => {
                let proposal = match (adopted, request) {
                    (Some(proposal), _) => proposal,
                    (None, DiskLockRequest::Hold { epoch, .. }) => {
                        LockProposal { node: self.local.clone(), epoch: *epoch }
                    }
                    (None, _) => {
                        return Ok(Some(LockOutcome {
                            read_began_at,
                            term: local_block.term,
                            holder: DiskLockHolder::Nobody,
                        }));
                    }
                };
                local_block.voted_round = local_block.promised_round;
                local_block.proposal = Some(proposal);
                self.next_access = NextAccess::Write(PaxosPhase::Vote);
                Ok(None)
            }
            (PaxosPhase::Vote, _) => {
                self.decided = local_block.proposal.clone().map(|proposal| (local_block.term, proposal));
                let outcome = self.outcome(read_began_at);
                if should_end_term(request, &outcome.holder) {
                    self.next_access = NextAccess::OpenTerm;
                    return Ok(None);
                }
                Ok(Some(outcome))
            }
        }
    }

    fn outcome(&self, read_began_at: Timestamp) -> LockOutcome {
        let holder = match &self.decided {
            Some((_, proposal)) if proposal.node == self.local => DiskLockHolder::Local,
            Some(_) => DiskLockHolder::Peer,
            None => DiskLockHolder::Nobody,
        };
        LockOutcome { read_began_at, term: self.local_block.as_ref().map_or(0, |local_block| local_block.term), holder }
    }
}

/// Returns true if the request ends the current term. Only the holder may end a term, unless the holder is certainly
/// powered off.
fn should_end_term(request: &DiskLockRequest, holder: &DiskLockHolder) -> bool {
    matches!(
        (request, holder),
        (DiskLockRequest::Release, DiskLockHolder::Local)
            | (DiskLockRequest::Hold { peer_is_off: true, .. }, DiskLockHolder::Peer)
    )
}

/// Reads the lock blocks of this node and its peer.
fn read_blocks(disk: &mut impl BlockDevice, locations: SlotLocations) -> Result<(LockBlock, LockBlock), DiskError> {
    let local_bytes = read_sectors(disk, lock_offset(locations.local_slot), 1)?;
    let peer_bytes = read_sectors(disk, lock_offset(locations.peer_slot), 1)?;
    let decode = |bytes: &[u8], slot| LockBlock::decode(bytes, locations.disk_id, slot);
    Ok((decode(&local_bytes, locations.local_slot)?, decode(&peer_bytes, locations.peer_slot)?))
}
