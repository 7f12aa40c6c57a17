//! Packets between machines over boards on a shared disk: each arrives once, and nothing old does.

use hearth_slots::{Board, Courier, Damage, Device, Heart, Id, Pill, SECTOR, area, init, show};
use hearth_types::{NodeName, Timestamp};
use proptest::prelude::*;
use std::time::Duration;

const DISK: Id = [7; 16];
const STAY: Duration = Duration::from_millis(150);

struct Disk(Vec<u8>);

impl Disk {
    fn new(owners: &[&str]) -> Disk {
        let mut disk = Disk(vec![0; area(4) as usize]);
        let owners: Vec<NodeName> = owners.iter().map(|name| NodeName::new(name)).collect();
        init(&mut disk, DISK, 4, &owners).unwrap();
        disk
    }
}

impl Device for Disk {
    fn read(&mut self, at: u64, into: &mut [u8]) -> Result<(), String> {
        into.copy_from_slice(self.0.get(at as usize..at as usize + into.len()).ok_or("beyond the end")?);
        Ok(())
    }

    fn write(&mut self, at: u64, bytes: &[u8]) -> Result<(), String> {
        let place = self.0.get_mut(at as usize..at as usize + bytes.len()).ok_or("beyond the end")?;
        place.copy_from_slice(bytes);
        Ok(())
    }
}

fn at(ms: u64) -> Timestamp {
    Timestamp(ms * 1_000_000)
}

fn courier(name: &str, run: u64) -> Courier {
    let mut courier = Courier::new(name.into(), run);
    courier.keep_for(STAY);
    courier
}

/// Writes whatever is due.
fn write(courier: &mut Courier, disk: &mut Disk, ms: u64) {
    while courier.due(at(ms)).is_some_and(|due| due <= at(ms)) {
        courier.write(disk, at(ms), ms).unwrap();
    }
}

#[test]
fn every_packet_arrives_once_and_of_heartbeats_the_newest() {
    let mut disk = Disk::new(&["a", "b", "c"]);
    let (mut a, mut b, mut c) = (courier("a", 1), courier("b", 2), courier("c", 3));
    assert!(b.look(&mut disk).unwrap().is_empty() && c.look(&mut disk).unwrap().is_empty());
    a.push(None, vec![1; 300]);
    a.push(None, vec![2; 300]);
    a.push(Some(5), vec![3; 1400]);
    write(&mut a, &mut disk, 0);
    for peer in [&mut b, &mut c] {
        assert_eq!(peer.look(&mut disk).unwrap(), [vec![2; 300], vec![3; 1400]]);
        assert!(peer.look(&mut disk).unwrap().is_empty(), "it came twice");
    }
    assert!(a.look(&mut disk).unwrap().is_empty(), "a machine hears itself");
}

#[test]
fn what_finds_no_room_waits_until_the_others_have_looked() {
    let mut disk = Disk::new(&["a", "b"]);
    let (mut a, mut b) = (courier("a", 1), courier("b", 2));
    b.look(&mut disk).unwrap();
    a.push(None, vec![9; 400]);
    (0..9).for_each(|topic| a.push(Some(topic), vec![topic as u8; 1400]));
    // One that waits gives way to a newer one of its topic.
    a.push(Some(8), vec![88; 1400]);
    let mut heard = Vec::new();
    for ms in (0..2000).step_by(50) {
        write(&mut a, &mut disk, ms);
        heard.extend(b.look(&mut disk).unwrap().into_iter().map(|packet| packet[0]));
    }
    assert_eq!(heard, [9, 0, 1, 2, 3, 4, 5, 6, 7, 88]);
    assert_eq!(a.due(at(2000)), None, "a disk at rest is written for nothing");
}

/// R-WIRE-4: what hangs there from long ago says nothing of now; a daemon that was started anew begins to count anew.
#[test]
fn a_machine_that_is_off_was_taken_for_alive_because_its_board_still_hung_there() {
    let mut disk = Disk::new(&["a", "b"]);
    let mut a = courier("a", 1);
    a.push(None, vec![1; 300]);
    write(&mut a, &mut disk, 0);
    let mut b = courier("b", 2);
    assert!(b.look(&mut disk).unwrap().is_empty());
    let mut a = courier("a", 3);
    a.push(None, vec![2; 300]);
    write(&mut a, &mut disk, 100);
    assert_eq!(b.look(&mut disk).unwrap(), [vec![2; 300]]);
}

#[test]
fn a_machine_without_a_slot_is_told_so_and_sends_once_it_has_one() {
    let mut disk = Disk::new(&["a"]);
    let (mut a, mut b) = (courier("a", 1), courier("b", 2));
    a.look(&mut disk).unwrap();
    let why = b.look(&mut disk).unwrap_err();
    assert!(why.contains("no slot for b; create one with `hearth disk add`"), "{why}");
    hearth_slots::add(&mut disk, &"b".into()).unwrap();
    b.push(None, vec![1]);
    write(&mut b, &mut disk, 0);
    // Who has which slot is looked up now and then.
    let heard = (0..500).find_map(|_| {
        b.push(None, vec![1]);
        write(&mut b, &mut disk, 0);
        a.look(&mut disk).unwrap().pop()
    });
    assert_eq!(heard, Some(vec![1]));
}

/// A disk as it was written before there were boards, and with one: both are read, and written again as they are.
#[test]
fn stored_disks_are_read() {
    let text = include_str!("stored-disk.txt");
    let mut disk = Disk(vec![0; area(2) as usize]);
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let (place, hex) = line.split_once(' ').unwrap();
        let place: usize = place.parse().unwrap();
        let digits: Vec<u8> = hex.chars().map(|digit| digit.to_digit(16).unwrap() as u8).collect();
        for (byte, pair) in disk.0[place..].iter_mut().zip(digits.chunks_exact(2)) {
            *byte = pair[0] << 4 | pair[1];
        }
    }
    let shown = show(&mut disk).unwrap().unwrap();
    let [a, b] = &shown.slots[..] else { panic!("two slots") };
    let owner = |heart: &Result<Heart, Damage>| heart.as_ref().unwrap().owner.clone().unwrap();
    assert_eq!((owner(&a.heart), owner(&b.heart)), ("a".into(), "b".into()));
    assert_eq!(a.pill, Ok(Pill::none(DISK, 0)));
    assert_eq!(a.board, Err(Damage::Blank), "it was never written");
    let packets = vec![(3, b"heartbeat".to_vec()), (2, b"segment".to_vec())];
    let board = Board { disk: DISK, slot: 1, run: 0x1122_3344_5566_7788, wall_ms: 1_766_500_000_000, packets };
    assert_eq!(b.board.as_ref(), Ok(&board));
    let sector = 8 * SECTOR;
    assert_eq!(board.encode(), disk.0[sector..sector + SECTOR]);
}

proptest! {
    #[test]
    fn foreign_bytes_never_panic(mut bytes in proptest::collection::vec(any::<u8>(), 0..200), slot: u16) {
        let board = Board { disk: DISK, slot, run: 1, wall_ms: 0, packets: vec![(1, bytes.clone())] };
        let whole = board.encode();
        let read = Board::decode(&whole, DISK, slot).unwrap();
        prop_assert_eq!(read.packets.len(), usize::from(!bytes.is_empty()));
        bytes.resize(SECTOR, 0);
        prop_assert!(Board::decode(&bytes, DISK, slot).is_err());
    }
}
