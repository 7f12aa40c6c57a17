//! Tests of the state files: what survives a crash, what counts as damage, and what earlier releases can read.

use super::*;
use crate::secrets;
use std::os::unix::fs::MetadataExt;

fn lines(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

#[test]
fn what_was_persisted_is_found_again() {
    let folder = tempfile::tempdir().unwrap();
    let (mut storage, found) = Storage::open(folder.path()).unwrap();
    assert_eq!(found, Found::default());
    storage.persist(None, &lines(&["early"])).unwrap();
    storage.persist(Some("one\ntwo"), &lines(&["a\nb", ""])).unwrap();
    storage.persist(None, &lines(&["c"])).unwrap();
    assert!(matches!(Storage::open(folder.path()), Err(StorageError::InUse { .. })));
    drop(storage);
    let (_, found) = Storage::open(folder.path()).unwrap();
    assert_eq!(found.state.as_deref(), Some("one\ntwo"));
    assert_eq!((found.log, found.torn), (lines(&["a\nb", "", "c"]), false));
}

fn whole_state(folder: &Path) {
    let (mut storage, _) = Storage::open(folder).unwrap();
    storage.persist(Some("s"), &lines(&["first"])).unwrap();
}

#[test]
fn r_ledger_3_a_torn_last_line_is_left_out() {
    let folder = tempfile::tempdir().unwrap();
    whole_state(folder.path());
    let path = folder.path().join(LOG);
    let before = std::fs::read(&path).unwrap().trim_ascii_end().to_vec();
    let second = [&before[..], b"\n", &format::appended(&lines(&["second"]))].concat();
    for (length, padding) in (before.len() + 2..second.len()).flat_map(|length| [(length, 0), (length, 100)]) {
        std::fs::write(&path, [&second[..length], &vec![spare::PADDING; padding]].concat()).unwrap();
        let (_, found) = Storage::open(folder.path()).unwrap();
        assert_eq!((found.log, found.torn, found.damage), (lines(&["first"]), true, None), "{length}");
    }
}

/// Harm: both nodes lose power during a write whose sectors reach the disk out of order, and both discard their state.
#[test]
fn r_ledger_3_any_sectors_of_the_last_write_may_be_missing_but_none_of_an_earlier_one() {
    let batch: Vec<String> = (0..8).map(|number| number.to_string().repeat(200)).collect();
    for (missing, has_later_write) in (1..16).flat_map(|mask| [(mask, false), (mask, true)]) {
        let folder = tempfile::tempdir().unwrap();
        let (mut storage, _) = Storage::open(folder.path()).unwrap();
        storage.write_as_it_is(Some("s"), &lines(&["first"])).unwrap();
        let start = storage.log.as_ref().unwrap().1 as usize;
        storage.write_as_it_is(None, &batch).unwrap();
        let end = storage.log.as_ref().unwrap().1 as usize;
        if has_later_write {
            storage.write_as_it_is(None, &lines(&["later"])).unwrap();
            storage.write_as_it_is(None, &lines(&["last"])).unwrap();
        }
        drop(storage);
        let mut bytes = std::fs::read(folder.path().join(LOG)).unwrap();
        (start..end).filter(|at| missing >> (at / 512) & 1 == 1).for_each(|at| bytes[at] = spare::PADDING);
        std::fs::write(folder.path().join(LOG), bytes).unwrap();
        let (mut storage, found) = Storage::open(folder.path()).unwrap();
        assert_eq!(found.damage.is_some(), has_later_write, "{missing:b}");
        if !has_later_write {
            assert!(found.log.len() <= batch.len() && batch.starts_with(&found.log[1..]), "{missing:b}");
            storage.write_as_it_is(None, &lines(&["next"])).unwrap();
            drop(storage);
            let (_, again) = Storage::open(folder.path()).unwrap();
            assert_eq!((again.log, again.torn), ([found.log, lines(&["next"])].concat(), false));
        }
    }
}

/// Harm: a write or a restart needs a block or an inode that a full disk does not have.
#[test]
fn writes_tests_and_restarts_stay_within_the_reserved_files() {
    let folder = tempfile::tempdir().unwrap();
    let allocated = || {
        let files = [STATE, LOG, SPARE].map(|name| folder.path().join(name).metadata().unwrap());
        std::collections::BTreeMap::from(files.map(|it| (it.ino(), it.blocks() * 512 / RESERVE)))
    };
    whole_state(folder.path());
    Storage::open(folder.path()).unwrap().0.test().unwrap();
    let before = allocated();
    assert!(before.values().all(|reserves| *reserves == 1), "{before:?}");
    for length in [90_000, 10, 5_000, 0, 20] {
        let (mut storage, _) = Storage::open(folder.path()).unwrap();
        let (state, line) = ("s".repeat(length), "l".repeat(length / 2));
        storage.persist(Some(&state), &[]).unwrap();
        storage.test().unwrap();
        storage.persist(None, &lines(&[&line, "x"])).unwrap();
        drop(storage);
        let found = Storage::open(folder.path()).unwrap().1;
        assert_eq!(found, Found { state: Some(state), log: lines(&[&line, "x"]), ..Found::default() });
        assert_eq!(allocated(), before);
    }
}

/// Harm: a node with a damaged file votes by what is left of it; or it is started again and again and never comes back.
#[test]
fn r_ledger_3_damaged_files_are_set_aside_as_they_are_and_the_node_begins_without_state() {
    type Damage = fn(&Path);
    let damages: [(&str, Damage, &str); 5] = [
        ("state", |folder| append(&folder.join(STATE), b"x"), "its checksum does not match"),
        ("state", |folder| std::fs::write(folder.join(STATE), [0xff, 0xfe, b'\n']).unwrap(), "it is not text"),
        ("state", |folder| std::fs::write(folder.join(STATE), "").unwrap(), "it has no first line"),
        ("log", |folder| flip(&folder.join(LOG)), "line 2 does not match its checksum"),
        ("log", |folder| std::fs::remove_file(folder.join(STATE)).unwrap(), "an old copy"),
    ];
    for (name, damage, said) in damages {
        let folder = tempfile::tempdir().unwrap();
        whole_state(folder.path());
        let (mut storage, _) = Storage::open(folder.path()).unwrap();
        storage.persist(None, &lines(&["second"])).unwrap();
        drop(storage);
        damage(folder.path());
        let left = [STATE, LOG].map(|name| std::fs::read(folder.path().join(name)).ok());
        let (mut storage, found) = Storage::open(folder.path()).unwrap();
        let told = found.damage.clone().unwrap();
        assert!(told.contains(name) && told.contains(said) && told.contains("damaged-1"), "{told}");
        assert_eq!(found, Found { damage: Some(told), ..Found::default() });
        let aside = folder.path().join("damaged-1");
        assert_eq!([STATE, LOG].map(|name| std::fs::read(aside.join(name)).ok()), left);
        storage.persist(Some("anew"), &lines(&["third"])).unwrap();
        drop(storage);
        let (_, found) = Storage::open(folder.path()).unwrap();
        assert_eq!((found.state.as_deref(), found.log, found.damage), (Some("anew"), lines(&["third"]), None));
    }
}

#[test]
fn a_disk_that_damages_its_files_again_and_again_is_not_filled_with_copies() {
    let folder = tempfile::tempdir().unwrap();
    for _ in 0..ASIDE_MAX + 3 {
        whole_state(folder.path());
        append(&folder.path().join(STATE), b"x");
        assert!(Storage::open(folder.path()).unwrap().1.damage.is_some());
    }
    let names = std::fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().file_name());
    let copies = names.filter(|name| name.to_string_lossy().starts_with("damaged"));
    assert_eq!(copies.count(), ASIDE_MAX as usize);
}

fn append(path: &Path, bytes: &[u8]) {
    OpenOptions::new().append(true).open(path).unwrap().write_all(bytes).unwrap();
}

/// Changes a byte of the line before the last.
fn flip(path: &Path) {
    let mut bytes = std::fs::read(path).unwrap();
    let end = bytes.trim_ascii_end().len();
    let start = bytes[..end].iter().rposition(|byte| *byte == b'\n').unwrap();
    bytes[start - 1] ^= 1;
    std::fs::write(path, bytes).unwrap();
}

/// Harm: whoever is handed the state of a node to look at it reads the password of a database.
#[test]
fn a_password_in_a_name_is_in_no_file_and_what_was_written_before_is_read() {
    let folder = tempfile::tempdir().unwrap();
    let (mut storage, _) = Storage::open(folder.path()).unwrap();
    storage.write_as_it_is(Some("old"), &lines(&["before"])).unwrap();
    secrets::collect_names(["db::--password=concealed"]);
    storage.persist(None, &lines(&["db::--password=concealed"])).unwrap();
    for name in [STATE, LOG, SPARE] {
        let written = std::fs::read_to_string(folder.path().join(name)).unwrap();
        assert!(!written.contains("concealed") && !written.contains("before"), "{name}");
    }
    drop(storage);
    let (mut storage, found) = Storage::open(folder.path()).unwrap();
    assert_eq!((found.state.as_deref(), found.log), (Some("old"), lines(&["before", "db::--password=concealed"])));
    storage.persist(Some("new"), &[]).unwrap();
    drop(storage);
    assert_eq!(Storage::open(folder.path()).unwrap().1.state.as_deref(), Some("new"));
    // A copy without its key is no state.
    std::fs::remove_file(folder.path().join("key")).unwrap();
    assert!(Storage::open(folder.path()).unwrap().1.damage.is_some_and(|why| why.contains("key")));
}

#[test]
fn a_log_of_an_older_state_is_not_repeated() {
    let folder = tempfile::tempdir().unwrap();
    let (mut storage, _) = Storage::open(folder.path()).unwrap();
    storage.persist(Some("s"), &lines(&["old"])).unwrap();
    let log = std::fs::read(folder.path().join(LOG)).unwrap();
    storage.persist(Some("t"), &[]).unwrap();
    drop(storage);
    std::fs::write(folder.path().join(LOG), log).unwrap();
    let (_, found) = Storage::open(folder.path()).unwrap();
    assert_eq!((found.state.as_deref(), found.log), (Some("t"), Vec::new()));
}
