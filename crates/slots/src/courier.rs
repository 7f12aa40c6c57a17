//! Carries packets between the machines of a disk: hangs own ones on the own board, and takes those of others from theirs.
//!
//! A packet hangs there for a while, so that everybody has looked meanwhile; of heartbeats only the newest does. What finds
//! no room waits, and what does not come through is repeated by whoever needs it, as on a network.

use crate::Id;
use crate::board::Board;
use crate::keeper::Device;
use crate::layout::{board_at, get, heart_at, say};
use crate::record::{Damage, Header, Heart};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_types::{NodeName, Timestamp};

/// Packets that wait for room. More than that is not worth its time when its turn comes.
const WAITING_MAX: usize = 64;
/// After so many looks it is looked again who has which slot.
const LOOKS: u32 = 200;

/// Which disk, and whose board is where.
struct Places {
    disk: Id,
    own: u16,
    others: Vec<u16>,
}

/// One packet on the own board.
struct Hung {
    number: u64,
    since: Timestamp,
    packet: Vec<u8>,
}

/// One machine's part.
pub struct Courier {
    local: NodeName,
    run: u64,
    /// How long a packet hangs.
    stay: Duration,
    places: Option<Places>,
    looks: u32,
    number: u64,
    heartbeat: Option<(u64, Vec<u8>)>,
    hung: Vec<Hung>,
    /// With their topics: a newer one takes the place of one that waits.
    waiting: VecDeque<(u64, Vec<u8>)>,
    /// Something is not on the disk yet.
    fresh: bool,
    /// The newest packet that was taken from each board: its run and its number.
    taken: BTreeMap<u16, (u64, u64)>,
}

impl Courier {
    /// Of the machine `local`; `run` is drawn anew each time.
    pub fn new(local: NodeName, run: u64) -> Courier {
        Courier {
            local,
            run,
            stay: Duration::ZERO,
            places: None,
            looks: 0,
            number: 0,
            heartbeat: None,
            hung: Vec::new(),
            waiting: VecDeque::new(),
            fresh: false,
            taken: BTreeMap::new(),
        }
    }

    /// How long a packet hangs from now on: longer than the others take from one look to the next.
    pub fn keep_for(&mut self, stay: Duration) {
        self.stay = stay;
    }

    /// A packet to all. Without a topic it is a heartbeat, which takes the place of the one before.
    pub fn push(&mut self, topic: Option<u64>, packet: Vec<u8>) {
        match topic {
            None => {
                self.number += 1;
                self.heartbeat = Some((self.number, packet));
                self.fresh = true;
            }
            Some(topic) => {
                if let Some(known) = self.waiting.iter_mut().find(|(known, _)| *known == topic) {
                    known.1 = packet;
                } else if self.waiting.len() < WAITING_MAX {
                    self.waiting.push_back((topic, packet));
                }
            }
        }
    }

    /// When there is something to write; none: nothing is new.
    pub fn due(&self, now: Timestamp) -> Option<Timestamp> {
        if self.fresh || (!self.waiting.is_empty() && self.has_room(now)) {
            return Some(now);
        }
        self.hung.first().filter(|_| !self.waiting.is_empty()).map(|hung| hung.since + self.stay)
    }

    fn room(&self, now: Timestamp) -> usize {
        let hung = self.hung.iter().filter(|hung| now.since(hung.since) < self.stay).map(|hung| hung.packet.len());
        let heartbeat = self.heartbeat.iter().map(|(_, packet)| packet.len());
        Board::ROOM.saturating_sub(hung.chain(heartbeat).map(Board::takes).sum())
    }

    fn has_room(&self, now: Timestamp) -> bool {
        self.waiting.front().is_some_and(|(_, packet)| Board::takes(packet.len()) <= self.room(now))
    }

    /// Writes the own board.
    ///
    /// # Errors
    /// What the device says, or that it has no slot for this machine; for people.
    pub fn write(&mut self, disk: &mut impl Device, now: Timestamp, wall_ms: u64) -> Result<(), String> {
        let (id, slot) = self.places(disk).map(|places| (places.disk, places.own))?;
        let stay = self.stay;
        self.hung.retain(|hung| now.since(hung.since) < stay);
        while self.has_room(now) {
            let Some((_, packet)) = self.waiting.pop_front() else { break };
            self.number += 1;
            self.hung.push(Hung { number: self.number, since: now, packet });
        }
        let hung = self.hung.iter().map(|hung| (hung.number, hung.packet.clone()));
        let packets = self.heartbeat.iter().cloned().chain(hung).collect();
        let board = Board { disk: id, slot, run: self.run, wall_ms, packets };
        self.fresh = false;
        let written = disk.write(board_at(slot), &board.encode());
        self.checked(written)
    }

    /// What hangs on the others' boards and was not taken yet, in the order of its numbers.
    ///
    /// # Errors
    /// What the device says, or what is wrong with the disk; for people.
    pub fn look(&mut self, disk: &mut impl Device) -> Result<Vec<Vec<u8>>, String> {
        self.looks += 1;
        if self.looks >= LOOKS {
            (self.looks, self.places) = (0, None);
        }
        let places = self.places(disk)?;
        let (id, others) = (places.disk, places.others.clone());
        let mut found = Vec::new();
        for slot in others {
            let read = get(disk, board_at(slot), 1);
            let bytes = self.checked(read)?;
            match Board::decode(&bytes, id, slot) {
                Ok(board) => self.take(slot, board, &mut found),
                // Nothing was said yet, so that whatever comes is new.
                Err(Damage::Blank) => {
                    self.taken.insert(slot, (0, 0));
                }
                // Its owner writes it at this moment.
                Err(Damage::Torn) => {}
                Err(damage) => return self.checked(Err(say(&damage))),
            }
        }
        Ok(found)
    }

    /// What hung there before the first look may be of long ago, and tells nothing.
    fn take(&mut self, slot: u16, board: Board, found: &mut Vec<Vec<u8>>) {
        let newest = board.packets.iter().map(|(number, _)| *number).max().unwrap_or(0);
        let known = self.taken.insert(slot, (board.run, newest));
        let Some((run, number)) = known else { return };
        let from = if run == board.run { number } else { 0 };
        self.taken.insert(slot, (board.run, newest.max(from)));
        let mut packets: Vec<_> = board.packets.into_iter().filter(|(number, _)| *number > from).collect();
        packets.sort_by_key(|(number, _)| *number);
        found.extend(packets.into_iter().map(|(_, packet)| packet));
    }

    /// After any trouble the slots are looked for anew: the disk may be another one.
    fn checked<T>(&mut self, done: Result<T, String>) -> Result<T, String> {
        if done.is_err() {
            self.places = None;
        }
        done
    }

    fn places(&mut self, disk: &mut impl Device) -> Result<&Places, String> {
        if self.places.is_none() {
            let header = Header::decode(&get(disk, 0, 1)?).map_err(|damage| say(&damage))?;
            let (mut own, mut others) = (None, Vec::new());
            for slot in 0..header.slots {
                let Ok(heart) = Heart::decode(&get(disk, heart_at(slot), 1)?, header.disk, slot) else { continue };
                match heart.owner {
                    Some(owner) if owner == self.local => own = Some(slot),
                    Some(_) => others.push(slot),
                    None => {}
                }
            }
            let missing = || format!("the disk has no slot for {}; create one with `hearth disk add`", self.local);
            let own = own.ok_or_else(missing)?;
            self.places = Some(Places { disk: header.disk, own, others });
        }
        self.places.as_ref().ok_or_else(String::new)
    }
}
