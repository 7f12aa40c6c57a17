//! Tests of packets sent over a shared disk: each arrives once, and old ones are not delivered.

use hearth_slots::{
    BlockDevice, BlockError, DeviceError, DiskTransport, PacketBlock, PoisonPill, RandomId, SECTOR_SIZE, StatusBlock,
    init_disk, read_disk, required_disk_size,
};
use hearth_types::{NodeName, Timestamp};
use proptest::prelude::*;
use std::time::Duration;

const DISK_ID: RandomId = [7; 16];
const PACKET_RETENTION: Duration = Duration::from_millis(150);

struct MemoryDisk(Vec<u8>);

impl MemoryDisk {
    fn new(owners: &[&str]) -> MemoryDisk {
        let mut disk = MemoryDisk(vec![0; required_disk_size(4) as usize]);
        let owners: Vec<NodeName> = owners.iter().map(|name| NodeName::new(name)).collect();
        init_disk(&mut disk, DISK_ID, 4, &owners).unwrap();
        disk
    }
}

impl BlockDevice for MemoryDisk {
    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), DeviceError> {
        buffer.copy_from_slice(
            self.0
                .get(offset as usize..offset as usize + buffer.len())
                .ok_or_else(|| DeviceError::new("beyond the end"))?,
        );
        Ok(())
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<(), DeviceError> {
        let target = self
            .0
            .get_mut(offset as usize..offset as usize + bytes.len())
            .ok_or_else(|| DeviceError::new("beyond the end"))?;
        target.copy_from_slice(bytes);
        Ok(())
    }
}

fn timestamp_ms(ms: u64) -> Timestamp {
    Timestamp(ms * 1_000_000)
}

fn new_transport(name: &str, incarnation: u64) -> DiskTransport {
    let mut transport = DiskTransport::new(name.into(), incarnation);
    transport.set_retention(PACKET_RETENTION);
    transport
}

/// Performs all writes that are due.
fn flush_due_writes(transport: &mut DiskTransport, disk: &mut MemoryDisk, ms: u64) {
    while transport.next_write_at(timestamp_ms(ms)).is_some_and(|due| due <= timestamp_ms(ms)) {
        transport.write(disk, timestamp_ms(ms), ms).unwrap();
    }
}

#[test]
fn packets_arrive_once_and_a_heartbeat_replaces_the_previous_one() {
    let mut disk = MemoryDisk::new(&["a", "b", "c"]);
    let (mut a, mut b, mut c) = (new_transport("a", 1), new_transport("b", 2), new_transport("c", 3));
    assert!(b.poll(&mut disk).unwrap().is_empty() && c.poll(&mut disk).unwrap().is_empty());

    a.push(None, vec![1; 300]);
    a.push(None, vec![2; 300]);
    a.push(Some(5), vec![3; 1400]);
    flush_due_writes(&mut a, &mut disk, 0);

    for peer in [&mut b, &mut c] {
        assert_eq!(peer.poll(&mut disk).unwrap(), [vec![2; 300], vec![3; 1400]]);
        assert!(peer.poll(&mut disk).unwrap().is_empty(), "a packet was delivered twice");
    }
    assert!(a.poll(&mut disk).unwrap().is_empty(), "a node received its own packet");
}

#[test]
fn a_packet_that_does_not_fit_waits_until_the_peers_have_polled() {
    let mut disk = MemoryDisk::new(&["a", "b"]);
    let (mut a, mut b) = (new_transport("a", 1), new_transport("b", 2));
    b.poll(&mut disk).unwrap();
    a.push(None, vec![9; 400]);
    (0..9).for_each(|topic| a.push(Some(topic), vec![topic as u8; 1400]));
    // A newer packet replaces a queued one with the same topic.
    a.push(Some(8), vec![88; 1400]);

    let mut received = Vec::new();
    for ms in (0..2000).step_by(50) {
        flush_due_writes(&mut a, &mut disk, ms);
        received.extend(b.poll(&mut disk).unwrap().into_iter().map(|packet| packet[0]));
    }
    assert_eq!(received, [9, 0, 1, 2, 3, 4, 5, 6, 7, 88]);
    assert_eq!(a.next_write_at(timestamp_ms(2000)), None, "an idle transport must not write");
}

/// Packets that were already on the disk must not be taken as a sign that their sender is alive (R-WIRE-4). New packets
/// from a restarted daemon must arrive, although its sequence numbers start again.
#[test]
fn old_packets_do_not_make_a_dead_node_appear_alive() {
    let mut disk = MemoryDisk::new(&["a", "b"]);
    let mut a = new_transport("a", 1);
    a.push(None, vec![1; 300]);
    flush_due_writes(&mut a, &mut disk, 0);

    let mut b = new_transport("b", 2);
    assert!(b.poll(&mut disk).unwrap().is_empty());
    let mut a = new_transport("a", 3);
    a.push(None, vec![2; 300]);
    flush_due_writes(&mut a, &mut disk, 100);
    assert_eq!(b.poll(&mut disk).unwrap(), [vec![2; 300]]);
}

#[test]
fn a_node_without_a_slot_gets_an_error_and_sends_once_it_has_one() {
    let mut disk = MemoryDisk::new(&["a"]);
    let (mut a, mut b) = (new_transport("a", 1), new_transport("b", 2));
    a.poll(&mut disk).unwrap();
    let error = b.poll(&mut disk).unwrap_err();
    assert!(error.to_string().contains("no slot for b; create one with `hearth disk add`"), "{error}");

    hearth_slots::add_slot(&mut disk, &"b".into()).unwrap();
    b.push(None, vec![1]);
    flush_due_writes(&mut b, &mut disk, 0);
    // The slot owners are read again only periodically.
    let received = (0..500).find_map(|_| {
        b.push(None, vec![1]);
        flush_due_writes(&mut b, &mut disk, 0);
        a.poll(&mut disk).unwrap().pop()
    });
    assert_eq!(received, Some(vec![1]));
}

/// Decodes a stored disk that has one slot without a packet block, as older releases left it, and one with it. The
/// packet block must encode to the same bytes again.
#[test]
fn a_disk_image_from_an_earlier_release_is_decoded() {
    let text = include_str!("stored-disk.txt");
    let mut disk = MemoryDisk(vec![0; required_disk_size(2) as usize]);
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let (offset, hex) = line.split_once(' ').unwrap();
        let offset: usize = offset.parse().unwrap();
        let digits: Vec<u8> = hex.chars().map(|digit| digit.to_digit(16).unwrap() as u8).collect();
        for (byte, [high, low]) in disk.0[offset..].iter_mut().zip(digits.as_chunks().0) {
            *byte = high << 4 | low;
        }
    }

    let contents = read_disk(&mut disk).unwrap();
    let [a, b] = &contents.slots[..] else { panic!("two slots") };
    let owner = |status: &Result<StatusBlock, BlockError>| status.as_ref().unwrap().owner.clone().unwrap();
    assert_eq!((owner(&a.status), owner(&b.status)), ("a".into(), "b".into()));
    assert_eq!(a.pill, Ok(PoisonPill::empty(DISK_ID, 0)));
    assert_eq!(a.packets, Err(BlockError::Blank), "it was never written");

    let packets = vec![(3, b"heartbeat".to_vec()), (2, b"segment".to_vec())];
    let block = PacketBlock {
        disk_id: DISK_ID,
        slot: 1,
        incarnation: 0x1122_3344_5566_7788,
        wall_ms: 1_766_500_000_000,
        packets,
    };
    assert_eq!(b.packets.as_ref(), Ok(&block));
    let sector = 8 * SECTOR_SIZE;
    assert_eq!(block.encode(), disk.0[sector..sector + SECTOR_SIZE]);
}

proptest! {
    #[test]
    fn foreign_bytes_never_panic(mut bytes in proptest::collection::vec(any::<u8>(), 0..200), slot: u16) {
        let block = PacketBlock { disk_id: DISK_ID, slot, incarnation: 1, wall_ms: 0, packets: vec![(1, bytes.clone())] };
        let encoded = block.encode();
        let decoded = PacketBlock::decode(&encoded, DISK_ID, slot).unwrap();
        prop_assert_eq!(decoded.packets.len(), usize::from(!bytes.is_empty()));
        bytes.resize(SECTOR_SIZE, 0);
        prop_assert!(PacketBlock::decode(&bytes, DISK_ID, slot).is_err());
    }
}
