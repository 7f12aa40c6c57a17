//! Tests of the ring of recording files after the daemon has exited, has been killed, or has run out of space.

use super::ring::{list_parts, part_path};
use super::*;
use crate::persistence::vault::RecordingFile;
use hearth_recording::Replay;
use hearth_types::{Incarnation, NodeIdentity};
use std::fs::OpenOptions;

/// An eighth of this holds a checkpoint of the test's node, as it does in the smallest ring of a real one.
const RING_BYTES: u64 = 160 << 10;

fn default_start() -> Start {
    start_with_resources("")
}

fn start_with_resources(haresources: &str) -> Start {
    let sources = hearth_config::Sources {
        ha_cf: Some("ucast lo 203.0.113.7\nnode a b\nrealtime no\n".into()),
        haresources: Some(haresources.into()),
        authkeys: Some("auth 1\n1 sha256 hidden-from-everybody\n".into()),
        authkeys_mode: Some(0o600),
        nodeinfo: Some("a".into()),
        ..Default::default()
    };
    let parsed =
        hearth_config::parse(&sources, &crate::config::files::LocalEnvironment::new(Path::new("/nonexistent")));
    Start {
        config: parsed.config.unwrap_or_else(|| panic!("{:?}", parsed.diagnostics)),
        fresh_identity: NodeIdentity(1),
        incarnation: Incarnation(2),
        seed: 3,
        state: None,
        log: Vec::new(),
        boot_note_json: None,
        previous_lease_end: None,
        adopt: false,
        written_ago: None,
        now: clock::now(),
        version: "test".into(),
    }
}

/// Feeds `inputs` deadlines to a node that receives no packets. Waits for the writer after each, because a test
/// produces inputs faster than any network, and a full queue would lose some.
fn feed_inputs(recorder: &mut Recorder, controller: &mut Controller, mut now: Timestamp, inputs: usize) -> Timestamp {
    for _ in 0..inputs {
        now = controller.next_deadline().map_or(now, |(at, _)| at.max(now));
        let mut out = Vec::new();
        recorder.checkpoint_if_due(now, controller);
        let input = Input::Deadline;
        controller.handle(now, input.clone(), &mut out);
        recorder.record(now, input, &out);
        recorder.flush_if_due(now);
        let deadline = Instant::now() + FINISH_TIMEOUT * 60;
        while recorder.queued_commands.load(Ordering::Relaxed) > QUEUE_CAPACITY / 2 {
            assert!(Instant::now() < deadline, "the writer does not empty its queue");
            std::thread::yield_now();
        }
    }
    now
}

/// Waits until the writer thread has processed all inputs.
fn wait_for_writer(recorder: &mut Recorder) {
    let (done, synced) = mpsc::channel();
    recorder.sync(done);
    assert_eq!(synced.recv_timeout(FINISH_TIMEOUT * 60), Err(mpsc::RecvTimeoutError::Disconnected));
}

/// Waits until the writer thread requests the next part, which it does after processing the command that requires one.
fn wait_for_part_request(recorder: &Recorder) {
    let deadline = Instant::now() + FINISH_TIMEOUT * 60;
    while !recorder.wants_next_part.load(Ordering::Relaxed) {
        assert!(Instant::now() < deadline, "the next part was not requested");
        std::thread::yield_now();
    }
}

fn read_recording_files(directory: &Path) -> Vec<Vec<u8>> {
    let parts = list_parts(directory).unwrap();
    parts.iter().map(|(number, _)| std::fs::read(part_path(directory, *number)).unwrap()).collect()
}

/// Replays a recording. Returns the number of replayed inputs, whether all outputs matched, and the number of missing
/// inputs.
fn replay_summary(bytes: &[u8]) -> (u64, bool, u64) {
    let mut replay = Replay::new(bytes).unwrap();
    let (mut count, mut agrees) = (0, true);
    while let Some(step) = replay.step().unwrap() {
        (count, agrees) = (count + 1, agrees && step.matches_recording);
    }
    (count, agrees, replay.missing_inputs())
}

#[test]
fn the_ring_stays_within_its_size_and_every_part_can_be_replayed() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path().join("recording");
    let start = default_start();
    let mut now = start.now;
    let mut controller = Controller::new(start.clone()).unwrap();
    let mut recorder = Recorder::start(&directory, RING_BYTES, &start).unwrap();

    // Neither a writer that lags nor the pause after a slow checkpoint may delay a part, or its size would depend on the load.
    for _ in 0..200 {
        now = feed_inputs(&mut recorder, &mut controller, now, 100);
        wait_for_writer(&mut recorder);
        recorder.pause_until = now;
    }
    recorder.finish();

    let numbers: Vec<u64> = list_parts(&directory).unwrap().into_iter().map(|(number, _)| number).collect();
    assert!(numbers.len() > 2 && numbers[0] > 3, "{numbers:?}");
    let files = read_recording_files(&directory);
    assert!(files.iter().map(Vec::len).sum::<usize>() < RING_BYTES as usize);
    for file in &files {
        let (count, agrees, missing) = replay_summary(file);
        assert!(missing == 0 && agrees, "{count} inputs, {missing} missing, agrees: {agrees}");
        assert!(!file.windows(6).any(|window| window == b"hidden"));
    }

    assert!(replay_summary(&files.concat()).1);
    let whole = files.concat();
    let mut replay = Replay::new(&whole).unwrap();
    while replay.step().unwrap().is_some() {}
    assert!(replay.has_ended() && !replay.is_truncated());
    assert_eq!(replay.input_number(), 20_000);

    // The next incarnation continues with the next part number.
    Recorder::start(&directory, RING_BYTES, &start).unwrap().finish();
    assert_eq!(list_parts(&directory).unwrap().last().unwrap().0, numbers.last().unwrap() + 1);
}

#[test]
fn inputs_older_than_a_second_survive_a_kill() {
    let directory = tempfile::tempdir().unwrap();
    let start = default_start();
    let now = start.now;
    let mut controller = Controller::new(start.clone()).unwrap();
    let mut recorder = Recorder::start(directory.path(), RING_BYTES, &start).unwrap();
    let end = feed_inputs(&mut recorder, &mut controller, now, 50);
    recorder.flush_if_due(end + FLUSH_DEADLINE);
    // A kill loses everything except the thread's last write, for which this test waits.
    assert!(recorder.batch.is_empty());
    recorder.finish();
    assert_eq!(replay_summary(&read_recording_files(directory.path()).concat()), (50, true, 0));
}

#[test]
fn a_sync_before_a_reset_writes_the_inputs_and_never_waits_for_a_hung_writer() {
    let directory = tempfile::tempdir().unwrap();
    let start = default_start();
    let mut controller = Controller::new(start.clone()).unwrap();
    let mut recorder = Recorder::start(directory.path(), RING_BYTES, &start).unwrap();
    let now = feed_inputs(&mut recorder, &mut controller, start.now, 50);

    let (done, all_done) = mpsc::channel();
    recorder.sync(done);
    assert_eq!(
        all_done.recv_timeout(FINISH_TIMEOUT * 10),
        Err(mpsc::RecvTimeoutError::Disconnected),
        "the recording was never synced"
    );
    assert_eq!(replay_summary(&read_recording_files(directory.path()).concat()), (50, true, 0));

    // Simulate a writer thread that hangs on the disk, so that its queue fills up.
    let (command_tx, command_rx) = mpsc::sync_channel(QUEUE_CAPACITY);
    recorder.commands = command_tx;
    for _ in 0..QUEUE_CAPACITY {
        recorder.record(now, Input::Deadline, &[]);
        recorder.flush();
    }
    let (done, all_done) = mpsc::channel();
    recorder.sync(done);
    assert_eq!(all_done.try_recv(), Err(mpsc::TryRecvError::Disconnected));
    drop(command_rx);
}

/// Harm: an operator shares a recording, and with it a password that haresources made part of a resource name.
#[test]
fn a_recording_with_a_password_is_encrypted_and_can_be_replayed_locally() {
    let state = tempfile::tempdir().unwrap();
    let directory = state.path().join("recording");
    let start = start_with_resources("a db::--password=hidden-from-everybody\n");
    let mut controller = Controller::new(start.clone()).unwrap();
    let mut recorder = Recorder::start(&directory, RING_BYTES * 64, &start).unwrap();
    feed_inputs(&mut recorder, &mut controller, start.now, 50);
    recorder.finish();

    let contains_password = |bytes: &[u8]| bytes.windows(6).any(|window| window == b"hidden");
    let decrypted = crate::persistence::vault::read_recording(&part_path(&directory, 1)).unwrap();
    assert!(contains_password(&decrypted) && !contains_password(&read_recording_files(&directory).concat()));
    assert_eq!(replay_summary(&decrypted), (50, true, 0));
}

#[test]
fn the_first_password_starts_a_new_encrypted_part() {
    let state = tempfile::tempdir().unwrap();
    let directory = state.path().join("recording");
    let start = default_start();
    let mut controller = Controller::new(start.clone()).unwrap();
    let mut recorder = Recorder::start(&directory, RING_BYTES * 64, &start).unwrap();
    let now = feed_inputs(&mut recorder, &mut controller, start.now, 10);

    let (done, synced) = mpsc::channel();
    recorder.sync(done);
    assert!(synced.recv().is_err(), "the earlier inputs are written to the unencrypted part");

    recorder.start_encrypting();
    // The next part may be requested after the first of these inputs. The pause makes it begin after all of them.
    recorder.pause_until = now + FINISH_TIMEOUT * 3600;
    let now = feed_inputs(&mut recorder, &mut controller, now, 10);
    recorder.pause_until = now;
    recorder.flush();
    wait_for_part_request(&recorder);
    feed_inputs(&mut recorder, &mut controller, now, 10);
    recorder.finish();

    let encrypted: Vec<bool> =
        read_recording_files(&directory).iter().map(|file| !file.starts_with(hearth_recording::MAGIC)).collect();
    assert_eq!(encrypted, [false, true]);
    let decrypted =
        [1, 2].map(|number| crate::persistence::vault::read_recording(&part_path(&directory, number)).unwrap());
    assert_eq!(replay_summary(&decrypted.concat()), (20, true, 10));
}

#[test]
fn dropped_inputs_leave_a_gap_and_the_next_part_begins_with_a_checkpoint() {
    let directory = tempfile::tempdir().unwrap();
    let start = default_start();
    let mut controller = Controller::new(start.clone()).unwrap();
    let mut recorder = Recorder::start(directory.path(), RING_BYTES, &start).unwrap();
    let now = feed_inputs(&mut recorder, &mut controller, start.now, 10);
    recorder.flush();

    for _ in 0..7 {
        controller.handle(now, Input::Deadline, &mut Vec::new());
    }
    recorder.lost_inputs = 7;
    recorder.flush();
    wait_for_part_request(&recorder);
    feed_inputs(&mut recorder, &mut controller, now, 10);
    recorder.finish();

    let files = read_recording_files(directory.path());
    assert_eq!(files.len(), 2);
    assert_eq!(replay_summary(&files.concat()), (20, true, 7));
}

#[test]
fn a_slow_writer_does_not_cause_a_checkpoint_for_every_input() {
    let directory = tempfile::tempdir().unwrap();
    let start = default_start();
    let controller = Controller::new(start.clone()).unwrap();
    let mut recorder = Recorder::start(directory.path(), RING_BYTES, &start).unwrap();

    let (command_tx, command_rx) = mpsc::sync_channel(QUEUE_CAPACITY);
    (recorder.commands, recorder.queued_commands) = (command_tx, Arc::default());
    recorder.wants_next_part.store(true, Ordering::Relaxed);
    for _ in 0..QUEUE_CAPACITY {
        recorder.flush();
    }

    let receive = |recorder: &Recorder| {
        recorder.queued_commands.fetch_sub(1, Ordering::Relaxed);
        command_rx.recv().unwrap()
    };

    assert!(!recorder.prepare_checkpoint(start.now), "the queue is full");
    receive(&recorder);
    // The earlier inputs are queued first.
    assert!(!recorder.prepare_checkpoint(start.now), "the queue is full again after that batch");
    receive(&recorder);
    receive(&recorder);

    recorder.checkpoint_if_due(start.now, &controller);
    assert!(!recorder.wants_next_part.load(Ordering::Relaxed));
    assert!(
        std::iter::repeat_with(|| receive(&recorder))
            .take(QUEUE_CAPACITY)
            .any(|command| matches!(command, WriterCommand::Checkpoint(..)))
    );

    // The next checkpoint waits a hundred times as long as this one took.
    recorder.wants_next_part.store(true, Ordering::Relaxed);
    assert!(!recorder.prepare_checkpoint(start.now));
    assert!(recorder.pause_until > start.now && recorder.prepare_checkpoint(recorder.pause_until));
}

#[test]
fn a_full_disk_ends_the_recording_and_nothing_else() {
    let directory = tempfile::tempdir().unwrap();
    let start = default_start();
    let mut controller = Controller::new(start.clone()).unwrap();
    let mut recorder = Recorder::start(directory.path(), RING_BYTES, &start).unwrap();

    let head = RecordingHead {
        version: String::new(),
        node: "a".into(),
        incarnation: Incarnation(2),
        inputs_before: 0,
        at: start.now,
        wall_ms: 0,
        checksum: 0,
        initial_state: InitialState::checkpoint(Vec::new()),
    };
    let mut writer = RingWriter::open(directory.path(), RING_BYTES, head, (Arc::default(), Arc::default())).unwrap();
    let full = OpenOptions::new().write(true).open("/dev/full").unwrap();
    writer.writer = writer.writer.with_sink(RecordingFile::new(full, None).unwrap());

    let (command_tx, command_rx) = mpsc::sync_channel(QUEUE_CAPACITY);
    let queued = Arc::new(AtomicUsize::new(0));
    recorder.queued_commands = queued.clone();
    let thread = std::thread::spawn(move || writer.run(command_rx, &queued));
    recorder.commands = command_tx;

    let now = feed_inputs(&mut recorder, &mut controller, start.now, 20);
    recorder.flush();
    thread.join().unwrap();
    feed_inputs(&mut recorder, &mut controller, now, 2000);
    assert!(recorder.batch.len() < MAX_BATCH);
    recorder.finish();
}
