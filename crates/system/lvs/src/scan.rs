//! Background scans of the kernel's connection table.
//!
//! Before Linux 6.14, every read of `/proc/net/ip_vs_conn` returns one page and walks the table from its start. A complete
//! scan therefore takes quadratic time: about a minute for 140,000 entries. Each scan runs on its own thread and handles
//! connections as it reads them, so a partial scan is useful too.

use crate::sync::IpvsConnection;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use tokio::sync::oneshot;

/// The kernel's connection table.
pub const CONNECTION_TABLE: &str = "/proc/net/ip_vs_conn";
/// The number of connections that are handled together. This many fill whole sync datagrams for both IPv4 and IPv6.
const BATCH_SIZE: usize = 190;

/// A running scan. Dropping it cancels the scan.
pub struct ConnectionScan {
    result: oneshot::Receiver<io::Result<usize>>,
}

impl ConnectionScan {
    /// Starts a thread that reads `table` and passes batches of connections to `handle`. Does not block.
    ///
    /// # Errors
    /// The thread cannot be created.
    pub fn start(
        table: &Path,
        handle: impl FnMut(&[IpvsConnection]) -> io::Result<()> + Send + 'static,
    ) -> io::Result<ConnectionScan> {
        let (sender, result) = oneshot::channel();
        let table = table.to_owned();
        std::thread::Builder::new().name("connections".into()).spawn(move || {
            let result = scan_table(&table, handle, || sender.is_closed());
            // The scan may have been cancelled.
            let _ = sender.send(result);
        })?;
        Ok(ConnectionScan { result })
    }

    /// Waits for the end of the scan and returns the number of connections. Cancel safe; must not be called again after
    /// it has returned.
    ///
    /// # Errors
    /// The table cannot be read, or the handler failed. The scan continues after a failed batch and reports the first error.
    pub async fn finished(&mut self) -> io::Result<usize> {
        (&mut self.result).await.map_err(|_| io::Error::other("the scan thread panicked"))?
    }
}

fn scan_table(
    table: &Path,
    mut handle: impl FnMut(&[IpvsConnection]) -> io::Result<()>,
    is_cancelled: impl Fn() -> bool,
) -> io::Result<usize> {
    let (mut batch, mut count) = (Vec::with_capacity(BATCH_SIZE), 0);
    let mut result = Ok(());
    // The last column can contain arbitrary bytes from a SIP call ID.
    for line in BufReader::new(File::open(table)?).split(b'\n') {
        if is_cancelled() {
            return Ok(count);
        }
        let Some(connection) = IpvsConnection::parse(&String::from_utf8_lossy(&line?)) else { continue };
        batch.push(connection);
        count += 1;
        if batch.len() == BATCH_SIZE {
            result = result.and(handle(&batch));
            batch.clear();
        }
    }
    result.and(handle(&batch)).map(|()| count)
}
