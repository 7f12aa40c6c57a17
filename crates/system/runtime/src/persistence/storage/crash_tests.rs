//! Cuts the power before every sync, with any mixture of old and new sectors on the disk, and counts the syncs.

use super::format::{SECTOR_BYTES, parse_log, parse_state};
use super::recovery::{FileContents, recover};
use super::tests::{note_line, open, state_with_note};
use super::*;
use hearth_controller::apply_journal;
use std::cell::RefCell;

/// The number of random mixtures for each sync.
const MIXTURE_COUNT: u64 = 40;

thread_local! {
    /// For each sync, the name of its file and the contents of all files in the page cache; `None` if nothing is observing.
    static SYNCS: RefCell<Option<Vec<(String, FileContents)>>> = const { RefCell::new(None) };
}

fn read_files(directory: &Path) -> FileContents {
    DATA_FILES.map(|name| std::fs::read(directory.join(name)).ok())
}

pub(super) fn before_sync(path: &Path) {
    SYNCS.with_borrow_mut(|syncs| {
        let name = path.file_name().unwrap().to_str().unwrap();
        syncs.iter_mut().for_each(|syncs| syncs.push((name.to_owned(), read_files(path.parent().unwrap()))));
    });
}

fn observe_syncs(write: impl FnOnce()) -> Vec<(String, FileContents)> {
    SYNCS.set(Some(Vec::new()));
    write();
    SYNCS.take().unwrap()
}

/// Returns a disk on which each sector that has not been synced has its old or its new contents.
fn mix(durable: &FileContents, cached: &FileContents, seed: u64) -> FileContents {
    let mut state = seed;
    let mut is_new = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % 8 < seed % 9
    };
    [0, 1, 2].map(|index| {
        let (old, new) = (durable[index].as_deref().unwrap_or_default(), cached[index].as_ref()?);
        let mut bytes = old.to_vec();
        bytes.resize(if is_new() { new.len() } else { old.len() }, 0);
        for (sector, new) in bytes.chunks_mut(SECTOR_BYTES).zip(new.chunks(SECTOR_BYTES)).filter(|_| is_new()) {
            let length = sector.len().min(new.len());
            sector[..length].copy_from_slice(&new[..length]);
        }
        Some(bytes)
    })
}

fn effect_of(state: Option<&String>, lines: &[String]) -> Option<String> {
    state.map(|state| apply_journal(state, lines).unwrap())
}

fn open_small(directory: &Path) -> (Storage, StoredState) {
    let (storage, stored) = open(directory);
    (Storage { reserve_bytes: 0, ..storage }, stored)
}

/// A storage, and the contents of its disk.
struct Machine {
    directory: tempfile::TempDir,
    storage: Storage,
    durable: FileContents,
}

impl Machine {
    fn boot(contents: FileContents) -> Machine {
        let directory = tempfile::tempdir().unwrap();
        for (name, bytes) in DATA_FILES.iter().zip(&contents) {
            bytes.iter().for_each(|bytes| std::fs::write(directory.path().join(name), bytes).unwrap());
        }
        Machine { storage: open_small(directory.path()).0, directory, durable: contents }
    }

    /// Writes, and checks that a crash at any time leaves the previous state or a part of the write. Returns one such disk.
    fn write(&mut self, state: Option<String>, lines: &[String], seed: u64) -> FileContents {
        let (old_state, old_lines) = (self.storage.state.clone(), self.storage.lines.clone());
        let effect = |count: usize| match &state {
            Some(state) => effect_of(Some(state), &lines[..count]),
            None => effect_of(old_state.as_ref(), &[&old_lines[..], &lines[..count]].concat()),
        };
        let allowed: Vec<_> =
            [effect_of(old_state.as_ref(), &old_lines)].into_iter().chain((0..=lines.len()).map(effect)).collect();

        let (directory, mut disks) = (self.directory.path(), Vec::new());
        let mut check = |durable: &FileContents, cached: &FileContents, allowed: &[Option<String>]| {
            for seed in seed..seed + MIXTURE_COUNT {
                let disk = mix(durable, cached, seed);
                let stored =
                    recover(directory, &disk).unwrap_or_else(|damage| panic!("{damage:?}, seed {seed}")).stored;
                assert!(allowed.contains(&effect_of(stored.state.as_ref(), &stored.log)), "seed {seed}: {stored:?}");
                disks.push(disk);
            }
        };
        for (name, cached) in observe_syncs(|| self.storage.persist(state.as_deref(), lines).unwrap()) {
            check(&self.durable, &cached, &allowed);
            let index = DATA_FILES.iter().position(|file| *file == name).unwrap();
            self.durable[index].clone_from(&cached[index]);
        }
        check(&self.durable, &read_files(directory), &allowed[allowed.len() - 1..]);
        disks.swap_remove(seed as usize % disks.len())
    }
}

/// Harm: both nodes lose power during a write, and discard their state or forget a vote.
#[test]
fn r_ledger_3_a_power_cut_at_any_write_keeps_everything_that_was_durable() {
    let mut machine = Machine::boot(FileContents::default());
    for step in 0..120_u64 {
        // Lines of 256 bytes begin on sector boundaries in consecutive logs, so that obsolete lines can follow new ones.
        let text = |length: u64| char::from(b'a' + (step % 26) as u8).to_string().repeat(length as usize);
        let line =
            |number: u64| note_line(&format!("{number}"), &text(if step % 2 == 0 { 220 } else { step * 7 % 300 }));
        let has_state = machine.storage.state.is_none() || [0, 1, 4].contains(&(step % 7));
        let state = has_state.then(|| state_with_note(&text(if step == 60 { 40_000 } else { step * 397 % 6000 })));
        let lines: Vec<String> = (0..step % 5 * 2).map(line).collect();

        let disk = machine.write(state, &lines, step * 41);
        if step % 6 == 5 {
            machine = Machine::boot(disk);
        }
    }
}

/// Harm: a power cut during the first start of a new release loses the state.
#[test]
fn r_ledger_3_a_power_cut_during_the_conversion_of_old_files_loses_nothing() {
    for sample in ["wire-6", "padded"] {
        let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored").join(sample);
        let mut machine = Machine::boot(read_files(&stored));
        assert!(!machine.storage.lines.is_empty());
        machine.write(None, &[], 0);
        assert!(machine.storage.files.is_some());
    }
}

/// Harm: on a busy disk, every sync delays a takeover by up to a second. Or a downgrade finds an outdated state.
#[test]
fn each_write_costs_one_sync_and_is_visible_to_earlier_releases() {
    let directory = tempfile::tempdir().unwrap();
    let (mut storage, _) = open_small(directory.path());
    storage.reserve_bytes = 1 << 18;
    storage.persist(Some("first"), &[]).unwrap();

    for (state, line_count) in [(true, 0), (true, 0), (false, 500), (false, 1), (true, 0), (false, 1), (true, 0)] {
        let (state, lines) = (state.then(|| storage.generation.to_string()), vec!["line".to_owned(); line_count]);
        assert_eq!(observe_syncs(|| storage.persist(state.as_deref(), &lines).unwrap()).len(), 1);

        let [state, _, log] = read_files(directory.path()).map(Option::unwrap);
        let copy = parse_state(&state).unwrap();
        assert_eq!(Some(copy.text), storage.state);
        assert_eq!(parse_log(&log, copy.generation).unwrap().lines.len(), storage.lines.len());
    }

    drop(storage);
    let (mut storage, _) = open_small(directory.path());
    storage.persist(None, &["line".to_owned()]).unwrap();
    drop(storage);
    let (mut storage, _) = open_small(directory.path());
    assert_eq!(observe_syncs(|| storage.persist(Some("after a restart"), &[]).unwrap()).len(), 1);
}
