//! Tolerance for health endpoints that are shell scripts behind inetd or netcat. Headers may end in LF alone, but
//! chunk size lines need CRLF.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream that compensates for two common protocol violations that hyper rejects: a response that is sent before the
/// request arrives, and a connection that closes without the empty line after the headers.
pub(super) struct LenientStream<S> {
    inner: S,
    has_written: bool,
    /// The task that tried to read before the request was written.
    early_reader: Option<Waker>,
    head: HeadState,
}

/// The read position within the response headers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HeadState {
    Empty,
    InLine,
    LineStart,
    Complete,
}

impl<S> LenientStream<S> {
    pub(super) fn new(inner: S) -> Self {
        LenientStream { inner, has_written: false, early_reader: None, head: HeadState::Empty }
    }

    fn track_header_end(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.head = match (self.head, byte) {
                (HeadState::Complete, _) => return,
                (state, b'\r') => state,
                (HeadState::LineStart, b'\n') => HeadState::Complete,
                (_, b'\n') => HeadState::LineStart,
                _ => HeadState::InLine,
            };
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LenientStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.has_written {
            self.early_reader = Some(cx.waker().clone());
            return Poll::Pending;
        }

        let start = buffer.filled().len();
        let mut result = ready!(Pin::new(&mut self.inner).poll_read(cx, buffer));
        let is_closed = buffer.filled().len() == start && buffer.remaining() > 0;
        if is_closed && matches!(self.head, HeadState::InLine | HeadState::LineStart) {
            buffer.put_slice(b"\n");
            result = Ok(());
        }
        self.track_header_end(&buffer.filled()[start..]);
        Poll::Ready(result)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LenientStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.has_written = true;
        if let Some(reader) = self.early_reader.take() {
            reader.wake();
        }
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
