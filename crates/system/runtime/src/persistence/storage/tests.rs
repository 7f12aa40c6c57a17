//! Tests of the state files: what survives a crash, what counts as damage, and what earlier releases can read.

use super::recovery::MAX_DAMAGED_COPIES;
use super::*;
use std::io::Write;
use std::os::unix::fs::MetadataExt;

/// Opens a storage that ignores the passwords which other tests collect.
pub(super) fn open(directory: &Path) -> (Storage, StoredState) {
    let (storage, stored) = Storage::open(directory).unwrap();
    (Storage { is_encryption_required: || false, ..storage }, stored)
}

fn lines(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

/// Returns a state file of the replicated log with one note.
pub(super) fn state_with_note(text: &str) -> String {
    let fields =
        r#""format":1,"name":"a","identity":1,"mark":0,"number_seen":0,"given_up":[],"consent":{},"revoked":{}"#;
    hearth_controller::apply_journal(&format!(r#"{{{fields},"notes":{{"state":"{text}"}}}}"#), &[]).unwrap()
}

/// Returns a journal line that stores a note.
pub(super) fn note_line(key: &str, text: &str) -> String {
    format!(r#"{{"note":["{key}","{text}"]}}"#)
}

#[test]
fn persisted_state_and_log_are_read_back() {
    let directory = tempfile::tempdir().unwrap();
    let (mut storage, stored) = open(directory.path());
    assert_eq!(stored, StoredState::default());
    storage.persist(Some("one\ntwo"), &lines(&["a\nb", ""])).unwrap();
    storage.persist(None, &lines(&["c"])).unwrap();
    assert!(matches!(Storage::open(directory.path()), Err(StorageError::InUse { .. })));
    drop(storage);

    let (_, stored) = open(directory.path());
    assert_eq!(stored.state.as_deref(), Some("one\ntwo"));
    assert_eq!((stored.log, stored.torn), (lines(&["a\nb", "", "c"]), false));
}

fn write_valid_state(directory: &Path) {
    let (mut storage, _) = open(directory);
    storage.persist(Some("s"), &lines(&["first"])).unwrap();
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
    let before = allocated();
    assert!(before.values().all(|reserves| *reserves == 1), "{before:?}");

    for length in [90_000, 10, 5_000, 0, 20] {
        let (mut storage, _) = open(directory.path());
        let (state, line) = ("s".repeat(length), "l".repeat(length / 2));
        storage.persist(Some(&state), &[]).unwrap();
        storage.maintain().unwrap();
        storage.persist(None, &lines(&[&line, "x"])).unwrap();
        drop(storage);
        let stored = open(directory.path()).1;
        assert_eq!(stored, StoredState { state: Some(state), log: lines(&[&line, "x"]), ..StoredState::default() });
        assert_eq!(allocated(), before);
    }
}

/// Harm: the status promises a failover on a full disk, although the files no longer own their blocks.
#[test]
fn a_lost_reserve_is_known_until_it_is_renewed() {
    let directory = tempfile::tempdir().unwrap();
    let (mut storage, _) = open(directory.path());
    storage.persist(Some(&state_with_note("kept")), &[]).unwrap();
    assert!(storage.has_reserve());

    for name in DATA_FILES {
        File::options().write(true).open(directory.path().join(name)).unwrap().set_len(BLOCK_BYTES).unwrap();
        assert!(!storage.has_reserve(), "{name}");
        storage.maintain().unwrap();
        assert!(storage.has_reserve(), "{name}");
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
        let (mut storage, _) = open(directory.path());
        storage.persist(None, &lines(&["second"])).unwrap();
        drop(storage);

        std::fs::remove_file(directory.path().join(SPARE_FILE)).unwrap();
        damage(directory.path());
        let damaged_files = [STATE_FILE, LOG_FILE].map(|name| std::fs::read(directory.path().join(name)).ok());

        let (mut storage, stored) = open(directory.path());
        let message = stored.damage.clone().unwrap();
        assert!(message.contains(name) && message.contains(expected) && message.contains("damaged-1"), "{message}");
        assert_eq!(stored, StoredState { damage: Some(message), ..StoredState::default() });
        let aside = directory.path().join("damaged-1");
        assert_eq!([STATE_FILE, LOG_FILE].map(|name| std::fs::read(aside.join(name)).ok()), damaged_files);

        storage.persist(Some("anew"), &lines(&["third"])).unwrap();
        drop(storage);
        let (_, stored) = open(directory.path());
        assert_eq!((stored.state.as_deref(), stored.log, stored.damage), (Some("anew"), lines(&["third"]), None));
    }
}

#[test]
fn repeated_damage_does_not_fill_the_disk_with_copies() {
    let directory = tempfile::tempdir().unwrap();
    for _ in 0..MAX_DAMAGED_COPIES + 3 {
        write_valid_state(directory.path());
        [STATE_FILE, SPARE_FILE].iter().for_each(|name| append(&directory.path().join(name), b"x"));
        assert!(open(directory.path()).1.damage.is_some());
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
    let (mut storage, _) = open(directory.path());
    let (state, before) = (state_with_note("old"), [note_line("before", "")]);
    storage.persist(Some(&state), &before).unwrap();
    crate::secrets::collect_names(["db::--password=concealed"]);
    storage.is_encryption_required = crate::secrets::has_secrets_in_names;
    storage.persist(None, &lines(&["db::--password=concealed"])).unwrap();
    for name in DATA_FILES {
        let written = std::fs::read_to_string(directory.path().join(name)).unwrap();
        assert!(!written.contains("concealed") && !written.contains("before"), "{name}");
    }
    drop(storage);

    let (mut storage, stored) = open(directory.path());
    assert_eq!(stored.state, hearth_controller::apply_journal(&state, &before).ok());
    assert_eq!(stored.log, lines(&["db::--password=concealed"]));
    storage.persist(Some("new"), &[]).unwrap();
    drop(storage);
    assert_eq!(open(directory.path()).1.state.as_deref(), Some("new"));

    // A copy of the state is unusable without its key.
    std::fs::remove_file(directory.path().join("key")).unwrap();
    assert!(open(directory.path()).1.damage.is_some_and(|reason| reason.contains("key")));
}

#[test]
fn a_log_of_an_older_state_is_not_replayed() {
    let directory = tempfile::tempdir().unwrap();
    let (mut storage, _) = open(directory.path());
    storage.persist(Some("s"), &lines(&["old"])).unwrap();
    let log = std::fs::read(directory.path().join(LOG_FILE)).unwrap();
    storage.persist(Some("t"), &[]).unwrap();
    drop(storage);
    std::fs::write(directory.path().join(LOG_FILE), log).unwrap();
    let (_, stored) = open(directory.path());
    assert_eq!((stored.state.as_deref(), stored.log), (Some("t"), Vec::new()));
}

/// Harm: a node votes with a state that it has replaced, because the newer copy has rotted.
#[test]
fn the_spare_copy_replaces_a_damaged_state_only_if_it_is_current() {
    for (write_count, is_current) in [(1, true), (2, false)] {
        let directory = tempfile::tempdir().unwrap();
        write_valid_state(directory.path());
        let (mut storage, _) = open(directory.path());
        (0..write_count).for_each(|_| storage.persist(Some("new"), &lines(&["line"])).unwrap());
        drop(storage);

        append(&directory.path().join(STATE_FILE), b"x");
        let stored = open(directory.path()).1;
        assert_eq!((stored.state.as_deref(), stored.damage.is_none()), (is_current.then_some("new"), is_current));
    }
}

/// Harm: the state that an operator has reset returns from the spare copy.
#[test]
fn a_reset_state_stays_gone() {
    let directory = tempfile::tempdir().unwrap();
    write_valid_state(directory.path());
    [STATE_FILE, LOG_FILE].iter().for_each(|name| std::fs::remove_file(directory.path().join(name)).unwrap());
    for _ in 0..2 {
        let (mut storage, stored) = open(directory.path());
        assert_eq!(stored, StoredState::default());
        storage.maintain().unwrap();
    }
}

/// Harm: somebody deletes a file to free space, and the daemon keeps writing to it.
#[test]
fn a_deleted_file_is_restored_by_the_next_test() {
    for name in DATA_FILES {
        let directory = tempfile::tempdir().unwrap();
        let (mut storage, _) = open(directory.path());
        let (state, log) = (state_with_note("s"), [note_line("k", "v")]);
        storage.persist(Some(&state), &log).unwrap();
        std::fs::remove_file(directory.path().join(name)).unwrap();
        storage.maintain().unwrap();
        drop(storage);
        let stored = open(directory.path()).1;
        assert_eq!(stored.state, hearth_controller::apply_journal(&state, &log).ok(), "{name}");
    }
}

/// Harm: after a downgrade and another upgrade, the lines of the earlier release are taken for leftovers.
#[test]
fn lines_that_an_earlier_release_has_appended_belong_to_the_log() {
    let mut log = format::encode_lines(Some(1), &lines(&["first"]), format::LogTag::FIRST);
    let mut appended = format::encode_lines(None, &lines(&["second"]), format::LogTag::FIRST);
    appended[17] = b' ';
    log.extend(appended);
    let parsed = format::parse_log(&log, 1).unwrap();
    assert_eq!((parsed.lines, parsed.tag), (lines(&["first", "second"]), None));
}
