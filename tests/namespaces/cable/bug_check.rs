//! Fails a test in which a daemon has panicked or broken an invariant. The supervisor would otherwise hide both.

use hearth_lab::Cluster;
use std::path::PathBuf;

const BUG_MARKERS: [&str; 2] = ["panicked at", "an invariant is broken"];

/// A guard that searches the daemons' logs for bugs when it is dropped.
pub struct BugCheck {
    logs: Vec<PathBuf>,
}

impl BugCheck {
    /// Makes the daemons check their invariants after every input, except in a benchmark.
    pub fn new(cluster: &mut Cluster, hosts: &[&str]) -> BugCheck {
        if std::env::var_os("HEARTH_ON_DISK").is_none() {
            cluster.set_env("HEARTH_CHECK_INVARIANTS", "yes".into());
        }
        BugCheck { logs: hosts.iter().map(|name| cluster.lab.host_dir(name).join("log/hearthd.log")).collect() }
    }
}

impl Drop for BugCheck {
    fn drop(&mut self) {
        for path in self.logs.iter().filter(|_| !std::thread::panicking()) {
            // A daemon that was never started has no log.
            let log = String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned();
            let mut lines = log.lines().skip_while(|line| !BUG_MARKERS.iter().any(|marker| line.contains(marker)));
            if let Some(line) = lines.next() {
                panic!("{}: {line}\n{}", path.display(), lines.next().unwrap_or_default());
            }
        }
    }
}

#[test]
#[should_panic(expected = "an invariant is broken")]
fn a_broken_invariant_in_a_log_fails_the_test() {
    let log = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(log.path(), "started\nERROR an invariant is broken, which is a bug in hearthd: x\n").unwrap();
    drop(BugCheck { logs: vec![log.path().to_owned()] });
}
