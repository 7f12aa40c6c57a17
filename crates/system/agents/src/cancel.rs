//! Cancellation of running operations.

use tokio::sync::watch;

/// A handle that cancels the operations that hold the matching [`Cancel`] token.
#[derive(Debug)]
pub struct CancelHandle(watch::Sender<bool>);

/// A token that signals to an operation that it has been cancelled.
#[derive(Clone, Debug)]
pub struct Cancel(watch::Receiver<bool>);

impl CancelHandle {
    /// Cancels the operations. A second call has no effect. Dropping the handle does not cancel them.
    pub fn cancel(&self) {
        self.0.send_replace(true);
    }
}

impl Cancel {
    /// Creates a handle and its token.
    pub fn with_handle() -> (CancelHandle, Cancel) {
        let (sender, receiver) = watch::channel(false);
        (CancelHandle(sender), Cancel(receiver))
    }

    /// Returns a token that is never cancelled.
    pub fn never() -> Cancel {
        Cancel::with_handle().1
    }

    /// Returns true if the operation has been cancelled.
    pub fn is_cancelled(&self) -> bool {
        *self.0.borrow()
    }

    /// Waits for cancellation. Never completes if the handle is dropped without cancelling.
    pub async fn cancelled(&mut self) {
        if self.0.wait_for(|cancelled| *cancelled).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
