//! The main thread's end of what the core loop orders.

use crate::messages::ToMain;
use crate::volatile::NoteFile;
use hearth_controller::{Draft, Output};
use tokio::sync::mpsc::UnboundedReceiver;

/// Most orders that are taken together.
const TOGETHER: usize = 1024;

/// What is ordered, and the note of it for the next daemon.
pub(crate) struct Orders {
    from: UnboundedReceiver<ToMain>,
    note: NoteFile,
}

impl Orders {
    pub(crate) fn new(from: UnboundedReceiver<ToMain>, note: NoteFile) -> Orders {
        Orders { from, note }
    }

    /// Waits for orders and takes all that have come by then; none when the core loop has ended. What of them is for
    /// the next daemon is written down before anything else of them is begun (R-TAKE-4), and only the newest note: with
    /// hundreds of resources each takes milliseconds.
    pub(crate) async fn next(&mut self) -> Option<Vec<ToMain>> {
        let mut orders = vec![self.from.recv().await?];
        while orders.len() < TOGETHER
            && let Ok(next) = self.from.try_recv()
        {
            orders.push(next);
        }
        if let Some(text) = orders.iter().rev().find_map(noted)
            && let Err(error) = self.note.write(text)
        {
            tracing::warn!("cannot write the handover file for the next hearthd: {error}");
        }
        orders.retain(|order| noted(order).is_none());
        Some(orders)
    }
}

fn noted(order: &ToMain) -> Option<&Draft> {
    match order {
        ToMain::Output(output) => match &**output {
            Output::Volatile { text } => Some(text),
            _ => None,
        },
        ToMain::GivesUp(_)
        | ToMain::Duties(_)
        | ToMain::HoldsResources(_)
        | ToMain::StateChanged
        | ToMain::LastWords(..) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volatile::Volatile;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    /// Harm: where hundreds of groups move together, each of them has a list of all others written, and nodes are busy with
    /// that for half a minute.
    #[test]
    fn r_take_4_of_many_notes_the_newest_is_written_and_before_anything_is_begun() {
        let folder = tempfile::tempdir().unwrap();
        let (sender, from) = tokio::sync::mpsc::unbounded_channel();
        let mut orders = Orders::new(from, Volatile::open(folder.path()).unwrap().note);
        let written = Arc::new(AtomicUsize::new(0));
        for number in 0..500 {
            let written = written.clone();
            let text = Draft::new(move || {
                written.fetch_add(1, Ordering::Relaxed);
                number.to_string()
            });
            sender.send(ToMain::Output(Box::new(Output::Volatile { text }))).unwrap();
            sender.send(ToMain::Output(Box::new(Output::CancelOp(hearth_types::OpId(number))))).unwrap();
        }
        drop(sender);
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let taken = runtime.block_on(orders.next()).unwrap();
        assert_eq!(taken.len(), 500);
        assert_eq!(written.load(Ordering::Relaxed), 1);
        assert_eq!(Volatile::open(folder.path()).unwrap().left.0.as_deref(), Some("499"));
        assert!(runtime.block_on(orders.next()).is_none());
    }
}
