//! Bodies of answers: a whole one, or one that goes on for as long as the client listens.

use hyper::body::{Body, Bytes, Frame, SizeHint};
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::mpsc;

/// What is sent behind the head of an answer.
#[derive(Debug)]
pub(crate) enum Answer {
    /// All of it; none once it is sent.
    Whole(Option<Bytes>),
    /// Piece after piece.
    Live(mpsc::Receiver<Bytes>),
}

impl From<String> for Answer {
    fn from(text: String) -> Answer {
        Answer::Whole((!text.is_empty()).then(|| text.into()))
    }
}

impl Body for Answer {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let next = match self.get_mut() {
            Answer::Whole(bytes) => Poll::Ready(bytes.take()),
            Answer::Live(pieces) => pieces.poll_recv(context),
        };
        next.map(|bytes| bytes.map(|bytes| Ok(Frame::data(bytes))))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Answer::Whole(None))
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Answer::Whole(bytes) => SizeHint::with_exact(bytes.as_ref().map_or(0, |bytes| bytes.len() as u64)),
            Answer::Live(_) => SizeHint::default(),
        }
    }
}
