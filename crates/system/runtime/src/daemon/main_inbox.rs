//! The main thread's receiver for messages from the core loop.

use crate::messages::MainMessage;
use crate::persistence::volatile::BootNoteFile;
use hearth_controller::{LazyText, Output};
use tokio::sync::mpsc::UnboundedReceiver;

/// The maximum number of messages in one batch.
const MAX_BATCH: usize = 1024;

/// Receives messages from the core loop, and writes the boot note for the next daemon.
pub(crate) struct MainInbox {
    receiver: UnboundedReceiver<MainMessage>,
    note_file: BootNoteFile,
}

impl MainInbox {
    pub(crate) fn new(receiver: UnboundedReceiver<MainMessage>, note_file: BootNoteFile) -> MainInbox {
        MainInbox { receiver, note_file }
    }

    /// Waits for messages, and returns all that have arrived. Returns `None` when the core loop has ended.
    ///
    /// A boot note in the batch is written before any other message of the batch is handled (R-TAKE-4). Only the newest
    /// note is written, because with hundreds of resources each write takes milliseconds.
    pub(crate) async fn next_batch(&mut self) -> Option<Vec<MainMessage>> {
        let mut messages = vec![self.receiver.recv().await?];
        while messages.len() < MAX_BATCH
            && let Ok(message) = self.receiver.try_recv()
        {
            messages.push(message);
        }

        if let Some(text) = messages.iter().rev().find_map(boot_note_text)
            && let Err(error) = self.note_file.write(text)
        {
            tracing::warn!("cannot write the handover file for the next hearthd: {error}");
        }
        messages.retain(|message| boot_note_text(message).is_none());
        Some(messages)
    }
}

fn boot_note_text(message: &MainMessage) -> Option<&LazyText> {
    match message {
        MainMessage::Output(output) => match &**output {
            Output::WriteBootNote { text } => Some(text),
            _ => None,
        },
        MainMessage::Duties(_) | MainMessage::HoldsResources(_) | MainMessage::AboutToReset(..) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::persistence::volatile::VolatileFiles;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    /// Harm: when hundreds of groups move together, each causes a write of the full list, which keeps the nodes busy
    /// for half a minute.
    #[test]
    fn r_take_4_only_the_newest_note_is_written_before_any_operation_starts() {
        let directory = tempfile::tempdir().unwrap();
        let (sender, receiver) = tokio::sync::mpsc::unbounded_channel();
        let mut inbox = MainInbox::new(receiver, VolatileFiles::open(directory.path()).unwrap().note);
        let written = Arc::new(AtomicUsize::new(0));
        for number in 0..500 {
            let written = written.clone();
            let text = LazyText::new(move || {
                written.fetch_add(1, Ordering::Relaxed);
                number.to_string()
            });
            sender.send(MainMessage::Output(Box::new(Output::WriteBootNote { text }))).unwrap();
            sender.send(MainMessage::Output(Box::new(Output::CancelOp(hearth_types::OpId(number))))).unwrap();
        }
        drop(sender);
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let batch = runtime.block_on(inbox.next_batch()).unwrap();
        assert_eq!(batch.len(), 500);
        assert_eq!(written.load(Ordering::Relaxed), 1);
        assert_eq!(VolatileFiles::open(directory.path()).unwrap().inherited.0.as_deref(), Some("499"));
        assert!(runtime.block_on(inbox.next_batch()).is_none());
    }
}
