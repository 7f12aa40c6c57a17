//! The daemon's exit codes, and the report of why it has ended.

use crate::config::setup::DaemonError;
use crate::report::log::print_error;
use std::time::{Duration, Instant};

/// The exit code after a clean shutdown.
pub const EXIT_OK: u8 = 0;
/// The exit code after a system error. A restart may help.
pub const EXIT_FAILED: u8 = 2;
/// The exit code if the configuration is invalid. A restart would not help.
pub const EXIT_CONFIG: u8 = 6;
/// The exit code if this program cannot read the stored state. A restart would not help.
pub const EXIT_STATE: u8 = 7;

/// The time after which a running daemon counts as having started successfully.
pub(super) const STABLE_AFTER: Duration = Duration::from_secs(10);
/// The delay before a daemon without this supervisor exits after a failed start, because systemd restarts it
/// immediately.
const UNSUPERVISED_DELAY: Duration = Duration::from_secs(1);

/// Prints the reason why the daemon is exiting, and returns its exit code.
///
/// After a failed start, sleeps first so that an external service manager does not restart the daemon in a tight loop.
/// Hearth's own supervisor has a backoff, so `is_supervised` skips the sleep.
pub fn report_exit(started_at: Instant, is_supervised: bool, result: Result<String, DaemonError>) -> u8 {
    let error = match result {
        Ok(reason) => {
            print_error(&format!("hearthd: stopped: {reason}\n"));
            return EXIT_OK;
        }
        Err(error) => error,
    };

    print_error(&format!("hearthd: {error}\n"));
    match error {
        DaemonError::Diagnostics(_) | DaemonError::Configuration(_) => return EXIT_CONFIG,
        DaemonError::State { .. } => return EXIT_STATE,
        DaemonError::Storage(_) | DaemonError::System { .. } => {}
    }

    delay_early_exit(started_at, is_supervised);
    EXIT_FAILED
}

/// Makes a panic in any thread end the process with [`EXIT_FAILED`], so that the daemon is restarted.
///
/// A daemon that has lost a thread or a task would still send heartbeats and report a healthy status. Exiting also avoids
/// a core dump, which would contain the keys.
pub fn exit_on_panic(started_at: Instant, is_supervised: bool) {
    std::panic::set_hook(Box::new(move |panic| {
        print_error(&format!("hearthd: exiting because of a bug in Hearth; please report it: {panic}\n"));
        delay_early_exit(started_at, is_supervised);
        std::process::exit(EXIT_FAILED.into());
    }));
}

fn delay_early_exit(started_at: Instant, is_supervised: bool) {
    if !is_supervised && started_at.elapsed() < STABLE_AFTER {
        std::thread::sleep(UNSUPERVISED_DELAY);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn systemd_does_not_restart_after_a_clean_stop_or_a_permanent_error() {
        let unit = include_str!("../../../../../etc/hearthd.service");
        let setting = |name: &str| unit.lines().find_map(|line| line.strip_prefix(name));
        assert_eq!(
            setting("RestartPreventExitStatus="),
            Some(format!("{EXIT_OK} {EXIT_CONFIG} {EXIT_STATE}").as_str())
        );
        assert_eq!(setting("Restart="), Some("always"), "a crashed daemon must be restarted");
    }
}
