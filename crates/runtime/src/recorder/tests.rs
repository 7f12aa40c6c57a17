//! Rings of files as they are after the daemon has ended, was killed, or had no room.

use super::keeper::{parts, path};
use super::*;
use crate::vault::Paper;
use hearth_recording::Replay;
use hearth_types::{Incarnation, NodeIdentity};
use std::fs::OpenOptions;

const SIZE: u64 = 64 << 10;

fn start() -> Start {
    start_with("")
}

fn start_with(haresources: &str) -> Start {
    let sources = hearth_config::Sources {
        ha_cf: Some("ucast lo 203.0.113.7\nnode a b\nrealtime no\n".into()),
        haresources: Some(haresources.into()),
        authkeys: Some("auth 1\n1 sha256 hidden-from-everybody\n".into()),
        authkeys_mode: Some(0o600),
        nodeinfo: Some("a".into()),
        ..Default::default()
    };
    let parsed = hearth_config::parse(&sources, &crate::files::System::new(Path::new("/nonexistent")));
    Start {
        config: parsed.config.unwrap_or_else(|| panic!("{:?}", parsed.complaints)),
        fresh_identity: NodeIdentity(1),
        incarnation: Incarnation(2),
        seed: 3,
        state: None,
        log: Vec::new(),
        volatile: None,
        volatile_lease: None,
        adopt: false,
        written_ago: None,
        now: clock::now(),
        version: "test".into(),
    }
}

/// Runs a node that hears nobody for that many inputs. The recorder is given time: a test feeds faster than any network.
fn live(recorder: &mut Recorder, controller: &mut Controller, mut now: Timestamp, inputs: usize) -> Timestamp {
    for _ in 0..inputs {
        now = controller.next_deadline().map_or(now, |(at, _)| at.max(now));
        let mut out = Vec::new();
        recorder.before(now, controller);
        let input = Input::Deadline;
        controller.handle(now, input.clone(), &mut out);
        recorder.note(now, input, &out);
        recorder.look(now);
        while recorder.lost > 0 {
            std::thread::yield_now();
            recorder.hand_over();
        }
    }
    now
}

/// The other end asks for the next part when it has written what calls for one.
fn until_asked_for_the_next_part(recorder: &Recorder) {
    let until = Instant::now() + LAST * 60;
    while !recorder.next_part.load(Ordering::Relaxed) {
        assert!(Instant::now() < until, "nobody asks for the next part");
        std::thread::yield_now();
    }
}

fn files(folder: &Path) -> Vec<Vec<u8>> {
    let parts = parts(folder).unwrap();
    parts.iter().map(|(number, _)| std::fs::read(path(folder, *number)).unwrap()).collect()
}

/// Inputs that agree, whether all do, inputs that are missing.
fn told(bytes: &[u8]) -> (u64, bool, u64) {
    let mut replay = Replay::new(bytes).unwrap();
    let (mut count, mut agrees) = (0, true);
    while let Some(step) = replay.step().unwrap() {
        (count, agrees) = (count + 1, agrees && step.agrees);
    }
    (count, agrees, replay.missing())
}

#[test]
fn a_ring_keeps_to_its_size_and_every_part_of_it_can_be_lived_through() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().join("recording");
    let start = start();
    let now = start.now;
    let mut controller = Controller::new(start.clone()).unwrap();
    let mut recorder = Recorder::start(&folder, SIZE, &start).unwrap();
    live(&mut recorder, &mut controller, now, 20_000);
    recorder.finish();
    let numbers: Vec<u64> = parts(&folder).unwrap().into_iter().map(|(number, _)| number).collect();
    assert!(numbers.len() > 2 && numbers[0] > 3, "{numbers:?}");
    let files = files(&folder);
    assert!(files.iter().map(Vec::len).sum::<usize>() < SIZE as usize);
    for file in &files {
        let (count, agrees, missing) = told(file);
        // A part can consist of a gap: the writer was behind when it began.
        assert!(count + missing > 0 && agrees, "{count} inputs, {missing} missing, agrees: {agrees}");
        assert!(!file.windows(6).any(|window| window == b"hidden"));
    }
    assert!(told(&files.concat()).1);
    let whole = files.concat();
    let mut replay = Replay::new(&whole).unwrap();
    while replay.step().unwrap().is_some() {}
    assert!(replay.has_ended() && !replay.is_cut());
    assert_eq!(replay.number(), 20_000);
    // The next run goes on beside it.
    Recorder::start(&folder, SIZE, &start).unwrap().finish();
    assert_eq!(parts(&folder).unwrap().last().unwrap().0, numbers.last().unwrap() + 1);
}

#[test]
fn what_a_killed_daemon_was_told_a_second_ago_is_on_disk() {
    let folder = tempfile::tempdir().unwrap();
    let start = start();
    let now = start.now;
    let mut controller = Controller::new(start.clone()).unwrap();
    let mut recorder = Recorder::start(folder.path(), SIZE, &start).unwrap();
    let end = live(&mut recorder, &mut controller, now, 50);
    recorder.look(end + TOO_OLD);
    // What a kill takes away: everything but the thread's last write, which it is given time for here.
    assert!(recorder.batch.is_empty());
    recorder.finish();
    assert_eq!(told(&files(folder.path()).concat()), (50, true, 0));
}

#[test]
fn a_machine_that_resets_itself_has_written_down_why_or_does_not_wait_for_it() {
    let folder = tempfile::tempdir().unwrap();
    let start = start();
    let mut controller = Controller::new(start.clone()).unwrap();
    let mut recorder = Recorder::start(folder.path(), SIZE, &start).unwrap();
    let now = live(&mut recorder, &mut controller, start.now, 50);
    let (done, all_done) = mpsc::channel();
    recorder.settle(done);
    assert_eq!(all_done.recv_timeout(LAST * 10), Err(mpsc::RecvTimeoutError::Disconnected), "it was never written");
    assert_eq!(told(&files(folder.path()).concat()), (50, true, 0));
    // Its thread hangs with the disk: there is room for no more.
    let (to, from) = mpsc::sync_channel(QUEUE);
    recorder.to = to;
    for _ in 0..QUEUE {
        live(&mut recorder, &mut controller, now, 1);
        recorder.hand_over();
    }
    let (done, all_done) = mpsc::channel();
    recorder.settle(done);
    assert_eq!(all_done.try_recv(), Err(mpsc::TryRecvError::Disconnected));
    drop(from);
}

/// Harm: somebody passes a recording on, and with it the password that haresources made part of a name.
#[test]
fn a_recording_tells_other_machines_no_password_and_is_lived_through_here() {
    let state = tempfile::tempdir().unwrap();
    let folder = state.path().join("recording");
    let start = start_with("a db::--password=hidden-from-everybody\n");
    let mut controller = Controller::new(start.clone()).unwrap();
    let mut recorder = Recorder::start(&folder, SIZE * 64, &start).unwrap();
    live(&mut recorder, &mut controller, start.now, 50);
    recorder.finish();
    let holds = |bytes: &[u8]| bytes.windows(6).any(|window| window == b"hidden");
    let opened = crate::vault::recording(&path(&folder, 1)).unwrap();
    assert!(holds(&opened) && !holds(&files(&folder).concat()));
    assert_eq!(told(&opened), (50, true, 0));
}

#[test]
fn what_comes_with_the_first_password_stands_in_a_part_of_its_own() {
    let state = tempfile::tempdir().unwrap();
    let folder = state.path().join("recording");
    let start = start();
    let mut controller = Controller::new(start.clone()).unwrap();
    let mut recorder = Recorder::start(&folder, SIZE * 64, &start).unwrap();
    let now = live(&mut recorder, &mut controller, start.now, 10);
    let (done, settled) = mpsc::channel();
    recorder.settle(done);
    assert!(settled.recv().is_err(), "what came before is written, in the open part");
    recorder.seal();
    // The next part may be asked for after the first of these inputs: it begins behind all of them.
    recorder.pause_until = now + LAST * 3600;
    let now = live(&mut recorder, &mut controller, now, 10);
    recorder.pause_until = now;
    recorder.hand_over();
    until_asked_for_the_next_part(&recorder);
    live(&mut recorder, &mut controller, now, 10);
    recorder.finish();
    let sealed: Vec<bool> = files(&folder).iter().map(|file| !file.starts_with(hearth_recording::MAGIC)).collect();
    assert_eq!(sealed, [false, true]);
    let opened = [1, 2].map(|number| crate::vault::recording(&path(&folder, number)).unwrap());
    assert_eq!(told(&opened.concat()), (20, true, 10));
}

#[test]
fn inputs_that_found_no_room_are_a_gap_and_the_next_part_begins_whole() {
    let folder = tempfile::tempdir().unwrap();
    let start = start();
    let mut controller = Controller::new(start.clone()).unwrap();
    let mut recorder = Recorder::start(folder.path(), SIZE, &start).unwrap();
    let now = live(&mut recorder, &mut controller, start.now, 10);
    recorder.hand_over();
    for _ in 0..7 {
        controller.handle(now, Input::Deadline, &mut Vec::new());
    }
    recorder.lost = 7;
    recorder.hand_over();
    until_asked_for_the_next_part(&recorder);
    live(&mut recorder, &mut controller, now, 10);
    recorder.finish();
    let files = files(folder.path());
    assert_eq!(files.len(), 2);
    assert_eq!(told(&files.concat()), (20, true, 7));
}

#[test]
fn a_writer_that_is_behind_does_not_make_every_input_as_dear_as_a_checkpoint() {
    let folder = tempfile::tempdir().unwrap();
    let start = start();
    let controller = Controller::new(start.clone()).unwrap();
    let mut recorder = Recorder::start(folder.path(), SIZE, &start).unwrap();
    let (to, from) = mpsc::sync_channel(QUEUE);
    (recorder.to, recorder.under_way) = (to, Arc::default());
    recorder.next_part.store(true, Ordering::Relaxed);
    for _ in 0..QUEUE {
        recorder.hand_over();
    }
    let take = |recorder: &Recorder| {
        recorder.under_way.fetch_sub(1, Ordering::Relaxed);
        from.recv().unwrap()
    };
    assert!(!recorder.wants_checkpoint(start.now), "it finds no room");
    take(&recorder);
    // What it was told before goes first.
    assert!(!recorder.wants_checkpoint(start.now), "it finds no room behind that batch");
    take(&recorder);
    take(&recorder);
    recorder.before(start.now, &controller);
    assert!(!recorder.next_part.load(Ordering::Relaxed));
    assert!(std::iter::repeat_with(|| take(&recorder)).take(QUEUE).any(|note| matches!(note, Note::Checkpoint(..))));
    // The next one waits until a hundred times as long has passed as this one took.
    recorder.next_part.store(true, Ordering::Relaxed);
    assert!(!recorder.wants_checkpoint(start.now));
    assert!(recorder.pause_until > start.now && recorder.wants_checkpoint(recorder.pause_until));
}

#[test]
fn a_full_disk_ends_the_recording_and_nothing_else() {
    let folder = tempfile::tempdir().unwrap();
    let start = start();
    let mut controller = Controller::new(start.clone()).unwrap();
    let mut recorder = Recorder::start(folder.path(), SIZE, &start).unwrap();
    let head = Head {
        version: String::new(),
        node: "a".into(),
        incarnation: Incarnation(2),
        inputs_before: 0,
        at: start.now,
        wall_ms: 0,
        check: 0,
        begin: Begin::checkpoint(Vec::new()),
    };
    let mut keeper = Keeper::open(folder.path(), SIZE, head, (Arc::default(), Arc::default())).unwrap();
    let full = OpenOptions::new().write(true).open("/dev/full").unwrap();
    keeper.writer = keeper.writer.with(Paper::begin(full, None).unwrap());
    let (to, from) = mpsc::sync_channel(QUEUE);
    let under_way = Arc::new(AtomicUsize::new(0));
    recorder.under_way = under_way.clone();
    let thread = std::thread::spawn(move || keeper.run(from, &under_way));
    recorder.to = to;
    let now = live(&mut recorder, &mut controller, start.now, 20);
    recorder.hand_over();
    thread.join().unwrap();
    live(&mut recorder, &mut controller, now, 2000);
    assert!(recorder.batch.len() < BATCH);
    recorder.finish();
}
