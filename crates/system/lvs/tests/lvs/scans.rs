//! Tests of connection table scans. A FIFO simulates a kernel that takes arbitrarily long.

use hearth_lvs::scan::ConnectionScan;
use nix::sys::stat::Mode;
use std::fs::File;
use std::io::Write;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(60);
const TABLE_HEADER: &str = "Pro FromIP   FPrt ToIP     TPrt DestIP   DPrt State       Expires PEName PEData\n";
const CONNECTION_LINE: &str = "TCP C6336407 C350 C0000232 0050 C000020B 0050 ESTABLISHED     897\n";

#[test]
fn a_slow_scan_delivers_connections_early_and_can_be_cancelled() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ip_vs_conn");
    nix::unistd::mkfifo(&path, Mode::S_IRWXU).unwrap();
    let (sender, batches) = channel();
    let scan =
        ConnectionScan::start(&path, move |batch| sender.send(batch.len()).map_err(std::io::Error::other)).unwrap();
    let mut kernel = File::create(&path).unwrap();
    kernel.write_all(CONNECTION_LINE.repeat(200).as_bytes()).unwrap();
    assert!(batches.recv_timeout(DEADLINE).unwrap() > 0);
    drop(scan);
    // The thread may already have exited.
    let _ = kernel.write_all(CONNECTION_LINE.repeat(200).as_bytes());
    assert_eq!(batches.recv_timeout(DEADLINE), Err(RecvTimeoutError::Disconnected));
}

#[tokio::test]
async fn a_scan_handles_every_connection_and_reports_an_unreadable_table() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ip_vs_conn");
    assert!(ConnectionScan::start(&path, |_| Ok(())).unwrap().finished().await.is_err());
    let sip = b"UDP C6336407 0000 C0000232 13C4 C000020B 13C4 UDP             297 sip \xff\xfe\n";
    std::fs::write(&path, [TABLE_HEADER.as_bytes(), sip, CONNECTION_LINE.repeat(500).as_bytes()].concat()).unwrap();
    let (sender, batches) = channel();
    let mut scan =
        ConnectionScan::start(&path, move |batch| sender.send(batch.len()).map_err(std::io::Error::other)).unwrap();
    assert_eq!(scan.finished().await.unwrap(), 501);
    assert_eq!(batches.try_iter().sum::<usize>(), 501);
}

#[tokio::test]
async fn a_failed_batch_does_not_lose_the_remaining_connections() {
    let table = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&table, CONNECTION_LINE.repeat(500)).unwrap();
    let (sender, batches) = channel();
    let reject = move |batch: &[_]| {
        sender.send(batch.len()).unwrap();
        Err(std::io::Error::other("no buffer space"))
    };
    assert!(ConnectionScan::start(table.path(), reject).unwrap().finished().await.is_err());
    assert_eq!(batches.try_iter().sum::<usize>(), 500);
}
