//! Records the inputs of each daemon in the daemon's own format, so that a simulator failure and a real incident give
//! the same kind of file.

use hearth_controller::{Input, Output, Start};
use hearth_recording::{Checksum, InitialState, RecordingHead, RecordingWriter};
use hearth_types::Timestamp;

/// The recording of one daemon incarnation, in the format of `hearth replay`.
#[derive(Debug)]
pub struct Recording {
    /// The node's name and the number of the incarnation, such as `a-1`.
    pub name: String,
    /// The contents of the recording file.
    pub bytes: Vec<u8>,
}

/// The recordings of all daemons, in the order in which they were started.
#[derive(Debug, Default)]
pub(crate) struct Recorder {
    daemons: Vec<DaemonRecording>,
}

#[derive(Debug)]
struct DaemonRecording {
    node: usize,
    name: String,
    writer: RecordingWriter<Vec<u8>>,
    /// The input that is being handled. If the controller panics, this is the input that caused the panic.
    pending_input: Option<(Timestamp, Input)>,
}

impl Recorder {
    /// Begins the recording of a daemon that is starting.
    pub(crate) fn begin_recording(&mut self, node: usize, start: &Start) {
        let local = &start.config.cluster.local;
        let count = self.daemons.iter().filter(|daemon| daemon.node == node).count() + 1;
        let head = RecordingHead {
            version: concat!(env!("CARGO_PKG_VERSION"), " (simulator)").to_owned(),
            node: local.clone(),
            incarnation: start.incarnation,
            inputs_before: 0,
            at: start.now,
            wall_ms: start.now.0 / 1_000_000,
            checksum: Checksum::default().value(),
            initial_state: InitialState::Start(Box::new(start.clone())),
        };

        // This cannot fail: the writer is in memory, and all types in `Start` serialise.
        if let Ok(writer) = RecordingWriter::new(Vec::new(), &head) {
            self.daemons.push(DaemonRecording { node, name: format!("{local}-{count}"), writer, pending_input: None });
        }
    }

    /// Notes the input that a daemon is about to handle.
    pub(crate) fn on_input(&mut self, node: usize, at: Timestamp, input: &Input) {
        if let Some(daemon) = self.latest_recording(node) {
            daemon.pending_input = Some((at, input.clone()));
        }
    }

    /// Writes the pending input together with its outputs.
    pub(crate) fn on_outputs(&mut self, node: usize, outputs: &[Output]) {
        let Some(daemon) = self.latest_recording(node) else { return };
        if let Some((at, input)) = daemon.pending_input.take() {
            // Writing to memory cannot fail.
            let _ = daemon.writer.write_input(at, &input, outputs);
        }
    }

    fn latest_recording(&mut self, node: usize) -> Option<&mut DaemonRecording> {
        self.daemons.iter_mut().rev().find(|daemon| daemon.node == node)
    }

    /// Returns all recordings, including any input whose handling did not finish.
    pub(crate) fn into_recordings(self) -> Vec<Recording> {
        let recordings = self.daemons.into_iter().map(|daemon| {
            let DaemonRecording { name, mut writer, pending_input, .. } = daemon;
            if let Some((at, input)) = pending_input {
                let _ = writer.write_input(at, &input, &[]);
            }
            let _ = writer.flush();
            Recording { name, bytes: writer.into_inner() }
        });
        recordings.collect()
    }
}
