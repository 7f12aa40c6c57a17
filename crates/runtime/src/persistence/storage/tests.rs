//! Tests of the state files: what survives a crash, what counts as damage, and what earlier releases can read.

use super::*;
use crate::secrets;
use std::os::unix::fs::MetadataExt;

fn lines(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

#[test]
fn persisted_state_and_log_are_read_back() {
    let directory = tempfile::tempdir().unwrap();
    let (mut storage, stored) = Storage::open(directory.path()).unwrap();
    assert_eq!(stored, StoredState::default());
    storage.persist(None, &lines(&["early"])).unwrap();
    storage.persist(Some("one\ntwo"), &lines(&["a\nb", ""])).unwrap();
    storage.persist(None, &lines(&["c"])).unwrap();
    assert!(matches!(Storage::open(directory.path()), Err(StorageError::InUse { .. })));
    drop(storage);

    let (_, stored) = Storage::open(directory.path()).unwrap();
    assert_eq!(stored.state.as_deref(), Some("one\ntwo"));
    assert_eq!((stored.log, stored.torn), (lines(&["a\nb", "", "c"]), false));
}

/// Harm: on a busy disk, every sync delays a takeover by up to a second.
#[test]
fn a_new_state_costs_two_syncs_and_any_number_of_lines_one() {
    let directory = tempfile::tempdir().unwrap();
    let (mut storage, _) = Storage::open(directory.path()).unwrap();
    storage.write_raw(Some("old"), &lines(&["obsolete"])).unwrap();
    let mut count_syncs = |state, log: &[String]| {
        let before = storage.sync_count;
        storage.write_raw(state, log).unwrap();
        storage.sync_count - before
    };
    assert_eq!(count_syncs(None, &lines(&["line"; 1000])), 1);
    assert_eq!(count_syncs(Some("new"), &[]), 2);

    drop(storage);
    let stored = Storage::open(directory.path()).unwrap().1;
    assert_eq!(stored, StoredState { state: Some("new".into()), ..StoredState::default() });
}

fn write_valid_state(directory: &Path) {
    let (mut storage, _) = Storage::open(directory).unwrap();
    storage.persist(Some("s"), &lines(&["first"])).unwrap();
}

#[test]
fn r_ledger_3_a_torn_last_line_is_left_out() {
    let directory = tempfile::tempdir().unwrap();
    write_valid_state(directory.path());
    let path = directory.path().join(LOG_FILE);
    let before = std::fs::read(&path).unwrap().trim_ascii_end().to_vec();
    let second = [&before[..], b"\n", &format::encode_append(&lines(&["second"]))].concat();

    for (length, padding) in (before.len() + 2..second.len()).flat_map(|length| [(length, 0), (length, 100)]) {
        std::fs::write(&path, [&second[..length], &vec![spare::PADDING; padding]].concat()).unwrap();
        let (_, stored) = Storage::open(directory.path()).unwrap();
        assert_eq!((stored.log, stored.torn, stored.damage), (lines(&["first"]), true, None), "{length}");
    }
}

/// Harm: both nodes lose power during a write whose sectors reach the disk out of order, and both discard their state.
#[test]
fn r_ledger_3_missing_sectors_are_tolerated_only_in_the_last_write() {
    let batch: Vec<String> = (0..8).map(|number| number.to_string().repeat(200)).collect();
    for (missing, has_later_write) in (1..16).flat_map(|mask| [(mask, false), (mask, true)]) {
        let directory = tempfile::tempdir().unwrap();
        let (mut storage, _) = Storage::open(directory.path()).unwrap();
        storage.write_raw(Some("s"), &lines(&["first"])).unwrap();
        let start = storage.log.as_ref().unwrap().1 as usize;
        storage.write_raw(None, &batch).unwrap();
        let end = storage.log.as_ref().unwrap().1 as usize;
        if has_later_write {
            storage.write_raw(None, &lines(&["later"])).unwrap();
            storage.write_raw(None, &lines(&["last"])).unwrap();
        }
        drop(storage);

        let mut bytes = std::fs::read(directory.path().join(LOG_FILE)).unwrap();
        let is_in_missing_sector = |offset: &usize| (missing >> (offset / 512)) & 1 == 1;
        (start..end).filter(is_in_missing_sector).for_each(|offset| bytes[offset] = spare::PADDING);
        std::fs::write(directory.path().join(LOG_FILE), bytes).unwrap();

        let (mut storage, stored) = Storage::open(directory.path()).unwrap();
        assert_eq!(stored.damage.is_some(), has_later_write, "{missing:b}");
        if !has_later_write {
            assert!(stored.log.len() <= batch.len() && batch.starts_with(&stored.log[1..]), "{missing:b}");
            storage.write_raw(None, &lines(&["next"])).unwrap();
            drop(storage);
            let (_, again) = Storage::open(directory.path()).unwrap();
            assert_eq!((again.log, again.torn), ([stored.log, lines(&["next"])].concat(), false));
        }
    }
}

/// Harm: a write or a restart needs a block or an inode that a full disk does not have.
#[test]
fn writes_tests_and_restarts_stay_within_the_reserved_files() {
    let directory = tempfile::tempdir().unwrap();
    let allocated = || {
        let files = [STATE_FILE, LOG_FILE, SPARE_FILE].map(|name| directory.path().join(name).metadata().unwrap());
        std::collections::BTreeMap::from(
            files.map(|metadata| (metadata.ino(), metadata.blocks() * 512 / RESERVE_BYTES)),
        )
    };

    write_valid_state(directory.path());
    Storage::open(directory.path()).unwrap().0.test_write().unwrap();
    let before = allocated();
    assert!(before.values().all(|reserves| *reserves == 1), "{before:?}");

    for length in [90_000, 10, 5_000, 0, 20] {
        let (mut storage, _) = Storage::open(directory.path()).unwrap();
        let (state, line) = ("s".repeat(length), "l".repeat(length / 2));
        storage.persist(Some(&state), &[]).unwrap();
        storage.test_write().unwrap();
        storage.persist(None, &lines(&[&line, "x"])).unwrap();
        drop(storage);
        let stored = Storage::open(directory.path()).unwrap().1;
        assert_eq!(stored, StoredState { state: Some(state), log: lines(&[&line, "x"]), ..StoredState::default() });
        assert_eq!(allocated(), before);
    }
}

/// Harm: a node with a damaged file votes on the basis of the remainder; or it restarts forever and never rejoins.
#[test]
fn r_ledger_3_damaged_files_are_set_aside_unchanged_and_the_node_starts_without_state() {
    type Damage = fn(&Path);
    let damages: [(&str, Damage, &str); 5] = [
        ("state", |directory| append(&directory.join(STATE_FILE), b"x"), "its checksum does not match"),
        (
            "state",
            |directory| std::fs::write(directory.join(STATE_FILE), [0xff, 0xfe, b'\n']).unwrap(),
            "it is not text",
        ),
        ("state", |directory| std::fs::write(directory.join(STATE_FILE), "").unwrap(), "it has no first line"),
        ("log", |directory| flip_bit(&directory.join(LOG_FILE)), "line 2 does not match its checksum"),
        ("log", |directory| std::fs::remove_file(directory.join(STATE_FILE)).unwrap(), "an old copy"),
    ];
    for (name, damage, expected) in damages {
        let directory = tempfile::tempdir().unwrap();
        write_valid_state(directory.path());
        let (mut storage, _) = Storage::open(directory.path()).unwrap();
        storage.persist(None, &lines(&["second"])).unwrap();
        drop(storage);

        damage(directory.path());
        let damaged_files = [STATE_FILE, LOG_FILE].map(|name| std::fs::read(directory.path().join(name)).ok());

        let (mut storage, stored) = Storage::open(directory.path()).unwrap();
        let message = stored.damage.clone().unwrap();
        assert!(message.contains(name) && message.contains(expected) && message.contains("damaged-1"), "{message}");
        assert_eq!(stored, StoredState { damage: Some(message), ..StoredState::default() });
        let aside = directory.path().join("damaged-1");
        assert_eq!([STATE_FILE, LOG_FILE].map(|name| std::fs::read(aside.join(name)).ok()), damaged_files);

        storage.persist(Some("anew"), &lines(&["third"])).unwrap();
        drop(storage);
        let (_, stored) = Storage::open(directory.path()).unwrap();
        assert_eq!((stored.state.as_deref(), stored.log, stored.damage), (Some("anew"), lines(&["third"]), None));
    }
}

#[test]
fn repeated_damage_does_not_fill_the_disk_with_copies() {
    let directory = tempfile::tempdir().unwrap();
    for _ in 0..MAX_DAMAGED_COPIES + 3 {
        write_valid_state(directory.path());
        append(&directory.path().join(STATE_FILE), b"x");
        assert!(Storage::open(directory.path()).unwrap().1.damage.is_some());
    }
    let names = std::fs::read_dir(directory.path()).unwrap().map(|entry| entry.unwrap().file_name());
    let copies = names.filter(|name| name.to_string_lossy().starts_with("damaged"));
    assert_eq!(copies.count(), MAX_DAMAGED_COPIES as usize);
}

fn append(path: &Path, bytes: &[u8]) {
    OpenOptions::new().append(true).open(path).unwrap().write_all(bytes).unwrap();
}

/// Changes a byte of the line before the last.
fn flip_bit(path: &Path) {
    let mut bytes = std::fs::read(path).unwrap();
    let end = bytes.trim_ascii_end().len();
    let start = bytes[..end].iter().rposition(|byte| *byte == b'\n').unwrap();
    bytes[start - 1] ^= 1;
    std::fs::write(path, bytes).unwrap();
}

/// Harm: anyone who receives a node's state for analysis can read a database password.
#[test]
fn a_password_in_a_name_encrypts_all_files_and_earlier_entries_stay_readable() {
    let directory = tempfile::tempdir().unwrap();
    let (mut storage, _) = Storage::open(directory.path()).unwrap();
    storage.write_raw(Some("old"), &lines(&["before"])).unwrap();
    secrets::collect_names(["db::--password=concealed"]);
    storage.persist(None, &lines(&["db::--password=concealed"])).unwrap();
    for name in [STATE_FILE, LOG_FILE, SPARE_FILE] {
        let written = std::fs::read_to_string(directory.path().join(name)).unwrap();
        assert!(!written.contains("concealed") && !written.contains("before"), "{name}");
    }
    drop(storage);

    let (mut storage, stored) = Storage::open(directory.path()).unwrap();
    assert_eq!((stored.state.as_deref(), stored.log), (Some("old"), lines(&["before", "db::--password=concealed"])));
    storage.persist(Some("new"), &[]).unwrap();
    drop(storage);
    assert_eq!(Storage::open(directory.path()).unwrap().1.state.as_deref(), Some("new"));

    // A copy of the state is unusable without its key.
    std::fs::remove_file(directory.path().join("key")).unwrap();
    assert!(Storage::open(directory.path()).unwrap().1.damage.is_some_and(|reason| reason.contains("key")));
}

#[test]
fn a_log_of_an_older_state_is_not_replayed() {
    let directory = tempfile::tempdir().unwrap();
    let (mut storage, _) = Storage::open(directory.path()).unwrap();
    storage.persist(Some("s"), &lines(&["old"])).unwrap();
    let log = std::fs::read(directory.path().join(LOG_FILE)).unwrap();
    storage.persist(Some("t"), &[]).unwrap();
    drop(storage);
    std::fs::write(directory.path().join(LOG_FILE), log).unwrap();
    let (_, stored) = Storage::open(directory.path()).unwrap();
    assert_eq!((stored.state.as_deref(), stored.log), (Some("t"), Vec::new()));
}
