//! One node's side of the disk lock: Disk Paxos between two nodes on one disk, one access at a time.
//!
//! A round has two phases. To promise, the node writes its block with a round number above all that it has seen, and
//! reads the peer's block. To vote, it writes the proposal of the highest vote that it read (or proposes itself if
//! there is none), and reads the peer's block again. If the peer has not promised a higher round by then, the proposal
//! is decided for the whole term.

use crate::blocks::StatusBlock;
use crate::device::Device;
use crate::error::DiskError;
use crate::layout::{lock_offset, read_header, read_sectors, status_offset, write_block};
use crate::lock_block::{LockBlock, LockProposal};
use crate::{Id, MAX_SLOTS};
use hearth_types::{DiskLockHolder, DiskLockRequest, NodeName, Timestamp};

/// The number of rounds that one attempt starts before it yields to the peer.
const ACQUIRE_ROUNDS: u32 = 3;
/// The same limit for releasing the lock. It outlasts an attempt of the peer, because an attempt that gives up reports no holder,
/// and the release would not be tried again for seconds.
const RELEASE_ROUNDS: u32 = 2 * ACQUIRE_ROUNDS;

/// The result of a completed attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockOutcome {
    /// The time just before the last read began. The result does not reflect later writes.
    pub began_at: Timestamp,
    /// The term that the result applies to.
    pub term: u64,
    /// The holder of the lock, as far as this node has learned.
    pub holder: DiskLockHolder,
}

/// The id of the disk, and the slots of both nodes on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SlotLocations {
    disk: Id,
    local_slot: u16,
    peer_slot: u16,
}

/// A phase of a Disk Paxos round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Promise,
    Vote,
}

/// The next disk access of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NextAccess {
    Locate,
    Inspect,
    Write(Phase),
    Read(Phase),
    /// Open the next term.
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
    /// The local block as last written, even if that write is not known to be durable. `None` until this incarnation
    /// has read it.
    local_block: Option<LockBlock>,
    /// The term and proposal that this incarnation has learned to be decided.
    decided: Option<(u64, LockProposal)>,
    next: NextAccess,
    rounds: u32,
}

impl DiskLock {
    /// Creates the state of the node `local`, which competes for the lock with `peer`.
    pub fn new(local: NodeName, peer: NodeName) -> DiskLock {
        DiskLock { local, peer, locations: None, local_block: None, decided: None, next: NextAccess::Locate, rounds: 0 }
    }

    /// Performs the next disk access of an attempt, blocking until it completes. Returns `None` if the attempt needs
    /// more steps.
    ///
    /// # Errors
    /// The attempt has ended without a result.
    pub fn step(
        &mut self,
        disk: &mut impl Device,
        request: &DiskLockRequest,
        wall_ms: u64,
        clock: impl Fn() -> Timestamp,
    ) -> Result<Option<LockOutcome>, DiskError> {
        let result = self.access(disk, request, wall_ms, &clock);
        if !matches!(result, Ok(None)) {
            (self.next, self.rounds) = (NextAccess::Locate, 0);
        }
        if result.is_err() {
            self.locations = None;
        }
        result
    }

    fn access(
        &mut self,
        disk: &mut impl Device,
        request: &DiskLockRequest,
        wall_ms: u64,
        clock: &impl Fn() -> Timestamp,
    ) -> Result<Option<LockOutcome>, DiskError> {
        let Some(locations) = self.locations else { return self.begin_attempt(disk) };
        match self.next {
            NextAccess::Locate => self.begin_attempt(disk),
            NextAccess::Inspect => {
                let began_at = clock();
                let (stored, peer_block) = read_blocks(disk, locations)?;
                self.plan_attempt(began_at, stored, peer_block, request)
            }
            NextAccess::Write(phase) => {
                self.write(disk, locations, wall_ms)?;
                self.next = NextAccess::Read(phase);
                Ok(None)
            }
            NextAccess::Read(phase) => {
                let began_at = clock();
                let (stored, peer_block) = read_blocks(disk, locations)?;
                self.evaluate_phase(began_at, phase, &stored, &peer_block, request)
            }
            NextAccess::OpenTerm => {
                let term = self.local_block.as_ref().map_or(0, |local_block| local_block.term) + 1;
                self.local_block = Some(LockBlock::empty(locations.disk, locations.local_slot, term));
                self.decided = None;
                self.write(disk, locations, wall_ms)?;
                if matches!(request, DiskLockRequest::Hold { .. }) {
                    self.next = NextAccess::Inspect;
                    return Ok(None);
                }
                Ok(Some(LockOutcome { began_at: clock(), term, holder: DiskLockHolder::Nobody }))
            }
            NextAccess::TestWrite(began_at) => {
                self.write(disk, locations, wall_ms)?;
                Ok(Some(self.outcome(began_at)))
            }
        }
    }

    fn begin_attempt(&mut self, disk: &mut impl Device) -> Result<Option<LockOutcome>, DiskError> {
        self.locate_slots(disk)?;
        self.next = NextAccess::Inspect;
        Ok(None)
    }

    /// Reads the disk's id, and locates both slots unless they are already known for this disk.
    fn locate_slots(&mut self, disk: &mut impl Device) -> Result<(), DiskError> {
        let header = read_header(disk)?;
        if self.local_block.as_ref().is_some_and(|local_block| local_block.disk != header.disk) {
            // A lock from a different disk, or from before the disk was reinitialised, is void.
            (self.local_block, self.decided, self.locations) = (None, None, None);
        }
        if self.locations.is_some_and(|locations| locations.disk == header.disk) {
            return Ok(());
        }

        let (mut local_slot, mut peer_slot) = (None, None);
        for slot in 0..header.slots {
            let bytes = read_sectors(disk, status_offset(slot), 1)?;
            let Ok(status) = StatusBlock::decode(&bytes, header.disk, slot) else { continue };
            match status.owner {
                Some(owner) if owner == self.local => local_slot = Some(slot),
                Some(owner) if owner == self.peer => peer_slot = Some(slot),
                _ => {}
            }
        }

        let missing = |name: &NodeName| DiskError::NoSlot(name.clone());
        let local_slot = local_slot.ok_or_else(|| missing(&self.local))?;
        let peer_slot = peer_slot.ok_or_else(|| missing(&self.peer))?;
        self.locations = Some(SlotLocations { disk: header.disk, local_slot, peer_slot });
        Ok(())
    }

    fn write(&mut self, disk: &mut impl Device, locations: SlotLocations, wall_ms: u64) -> Result<(), DiskError> {
        let Some(local_block) = self.local_block.as_mut() else { return Ok(()) };
        local_block.wall_ms = wall_ms;
        write_block(disk, lock_offset(locations.local_slot), &local_block.encode())
    }

    /// Chooses how to continue an attempt, given the two blocks that were read at its start.
    fn plan_attempt(
        &mut self,
        began_at: Timestamp,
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
            LockBlock::empty(last_written.disk, last_written.slot, peer_block.term)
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

        let holder = self.outcome(began_at).holder;
        self.next = match (request, &holder) {
            _ if should_end_term(request, &holder) => NextAccess::OpenTerm,
            (DiskLockRequest::Hold { .. }, DiskLockHolder::Local | DiskLockHolder::Peer) => {
                return Ok(Some(self.outcome(began_at)));
            }
            (DiskLockRequest::Hold { .. }, DiskLockHolder::Nobody) => self.begin_round(&peer_block),
            // A node that may hold the lock must find out, because no other node can release it. Any other node starts no round,
            // which would only interrupt that of the holder.
            (DiskLockRequest::Release, DiskLockHolder::Nobody) if may_hold_lock => self.begin_round(&peer_block),
            _ => NextAccess::TestWrite(began_at),
        };
        Ok(None)
    }

    /// Promises a round above all that were seen. The slot number makes the round unique to this node.
    fn begin_round(&mut self, peer_block: &LockBlock) -> NextAccess {
        let Some(local_block) = self.local_block.as_mut() else { return NextAccess::Inspect };
        let highest_round = if peer_block.term == local_block.term {
            local_block.promised.max(peer_block.promised)
        } else {
            local_block.promised
        };
        let max_slots = u64::from(MAX_SLOTS);
        local_block.promised = (highest_round / max_slots + 1) * max_slots + u64::from(local_block.slot);
        self.rounds += 1;
        NextAccess::Write(Phase::Promise)
    }

    /// Evaluates the blocks read after a phase's write: retries if the peer has overtaken this round, and otherwise
    /// votes or decides.
    fn evaluate_phase(
        &mut self,
        began_at: Timestamp,
        phase: Phase,
        stored: &LockBlock,
        peer_block: &LockBlock,
        request: &DiskLockRequest,
    ) -> Result<Option<LockOutcome>, DiskError> {
        let Some(local_block) = self.local_block.as_mut().filter(|local_block| *local_block == stored) else {
            return Err(DiskError::LockMismatch(self.local.clone()));
        };

        let is_peer_term_newer = peer_block.term > local_block.term;
        if is_peer_term_newer || (peer_block.term == local_block.term && peer_block.promised > local_block.promised) {
            let limit = if *request == DiskLockRequest::Release { RELEASE_ROUNDS } else { ACQUIRE_ROUNDS };
            if self.rounds >= limit {
                return Ok(Some(LockOutcome { began_at, term: local_block.term, holder: DiskLockHolder::Nobody }));
            }
            self.next = if is_peer_term_newer { NextAccess::Inspect } else { self.begin_round(peer_block) };
            return Ok(None);
        }

        let peer_vote =
            (peer_block.term == local_block.term).then_some((peer_block.voted, peer_block.proposal.as_ref()));
        let newest = peer_vote
            .into_iter()
            .chain([(local_block.voted, local_block.proposal.as_ref())])
            .max_by_key(|(voted, _)| *voted);
        match (phase, newest.and_then(|(_, proposal)| proposal).cloned()) {
            (Phase::Promise, adopted) => {
                let proposal = match (adopted, request) {
                    (Some(proposal), _) => proposal,
                    (None, DiskLockRequest::Hold { epoch, .. }) => {
                        LockProposal { node: self.local.clone(), epoch: *epoch }
                    }
                    (None, _) => {
                        return Ok(Some(LockOutcome {
                            began_at,
                            term: local_block.term,
                            holder: DiskLockHolder::Nobody,
                        }));
                    }
                };
                (local_block.voted, local_block.proposal) = (local_block.promised, Some(proposal));
                self.next = NextAccess::Write(Phase::Vote);
                Ok(None)
            }
            (Phase::Vote, _) => {
                self.decided = local_block.proposal.clone().map(|proposal| (local_block.term, proposal));
                let outcome = self.outcome(began_at);
                if should_end_term(request, &outcome.holder) {
                    self.next = NextAccess::OpenTerm;
                    return Ok(None);
                }
                Ok(Some(outcome))
            }
        }
    }

    fn outcome(&self, began_at: Timestamp) -> LockOutcome {
        let holder = match &self.decided {
            Some((_, proposal)) if proposal.node == self.local => DiskLockHolder::Local,
            Some(_) => DiskLockHolder::Peer,
            None => DiskLockHolder::Nobody,
        };
        LockOutcome { began_at, term: self.local_block.as_ref().map_or(0, |local_block| local_block.term), holder }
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
fn read_blocks(disk: &mut impl Device, locations: SlotLocations) -> Result<(LockBlock, LockBlock), DiskError> {
    let local_bytes = read_sectors(disk, lock_offset(locations.local_slot), 1)?;
    let peer_bytes = read_sectors(disk, lock_offset(locations.peer_slot), 1)?;
    let decode = |bytes: &[u8], slot| LockBlock::decode(bytes, locations.disk, slot);
    Ok((decode(&local_bytes, locations.local_slot)?, decode(&peer_bytes, locations.peer_slot)?))
}
