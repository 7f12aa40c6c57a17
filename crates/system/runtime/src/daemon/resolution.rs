//! Waits at startup for host names in the configuration that do not resolve yet.
//!
//! At boot the name server may come up after hearthd. A node that started without a heartbeat path or a ping node could
//! wrongly consider its peer dead, so the daemon starts only when it has every address.

use crate::config::fallback::{read_without_texts, with_saved_files};
use crate::config::files::{LocalEnvironment, REFUSAL_SUFFIX};
use crate::config::setup::{DaemonError, Directories, StartConfig, accept_parsed, read_sources};
use crate::os::sys::{STACK_SIZE, wait_for_signal};
use hearth_config::{Level, Sources};
use nix::sys::signal::{SigSet, Signal};
use sd_notify::NotifyState;
use std::io;
use std::time::Duration;

/// The interval between two attempts, and between two notifications of systemd's watchdog.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The result of reading the configuration once.
enum ReadAttempt {
    /// The configuration with its rendered warnings.
    Ready(Box<StartConfig>),
    /// The only errors are names that do not resolve.
    Unresolved(String),
}

/// Reads the configuration like [`crate::load_config`], and repeats that while its only errors are unresolved names.
/// Returns `None` if SIGTERM or SIGINT ends the wait.
///
/// # Errors
/// The files have any other error, and those that were loaded last are missing or unusable too.
pub fn wait_for_names(dirs: &Directories, node: Option<&str>) -> Result<Option<StartConfig>, DaemonError> {
    let failed = |error: io::Error| DaemonError::System { context: "cannot wait for host names".into(), error };
    let (mut attempt, mut reported) = (try_read_config(dirs, node)?, None);
    let signals = SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP]);

    loop {
        let names = match attempt {
            ReadAttempt::Ready(loaded) => return Ok(Some(*loaded)),
            ReadAttempt::Unresolved(names) => names,
        };
        if reported.as_ref() != Some(&names) {
            // Block the signals so that they can be awaited here. The main thread unblocks them when it has installed
            // its handlers.
            signals.thread_block().map_err(|error| failed(error.into()))?;
            crate::report::log::print_error(&format!(
                "hearthd: {names}. This node will join the cluster when every name in ha.cf resolves\n"
            ));
            notify_systemd(&[NotifyState::Ready, NotifyState::Status(&format!("Waiting: {names}"))]);
            reported = Some(names);
        }

        // Read on another thread. An unresponsive name server blocks the resolver for longer than systemd's watchdog
        // allows.
        let (dirs, node) = (dirs.clone(), node.map(str::to_owned));
        let reader =
            std::thread::Builder::new().stack_size(STACK_SIZE).spawn(move || try_read_config(&dirs, node.as_deref()));
        let reader = reader.map_err(failed)?;
        loop {
            if let Some(Signal::SIGTERM | Signal::SIGINT) = wait_for_signal(&signals, RETRY_INTERVAL).map_err(failed)? {
                return Ok(None);
            }
            notify_systemd(&[NotifyState::Watchdog]);
            if reader.is_finished() {
                break;
            }
        }

        attempt = reader.join().map_err(|_| failed(io::Error::other("reading the configuration panicked")))??;
        if matches!(attempt, ReadAttempt::Ready(..)) {
            notify_systemd(&[NotifyState::Status("")]);
        }
    }
}

fn try_read_config(dirs: &Directories, node: Option<&str>) -> Result<ReadAttempt, DaemonError> {
    read_sources(dirs, node).and_then(|on_disk| parse_once(dirs, on_disk)).or_else(|error| {
        // The saved texts may not fit scripts that are half installed.
        let on_disk =
            crate::config::files::complete_replacement(&dirs.config).and_then(|()| read_without_texts(dirs)).ok();
        let on_disk = on_disk.map(|it| Sources { nodeinfo: node.map(str::to_owned).or(it.nodeinfo), ..it });
        let Some(Ok(mut attempt)) =
            on_disk.and_then(|it| with_saved_files(dirs, &it)).map(|saved| parse_once(dirs, saved))
        else {
            return Err(error);
        };
        if let ReadAttempt::Ready(loaded) = &mut attempt {
            let errors = error.to_string();
            let errors = errors.trim_end().trim_end_matches(REFUSAL_SUFFIX);
            loaded.notes = format!("{errors}\nhearthd: starting with the last working configuration instead\n");
        }
        Ok(attempt)
    })
}

fn parse_once(dirs: &Directories, sources: Sources) -> Result<ReadAttempt, DaemonError> {
    let mut environment = LocalEnvironment::new(&dirs.config);
    // A refusal would protect nothing now, and would leave the services running while a peer starts them too.
    environment.ignores_permissions = crate::persistence::volatile::BootNoteFile::lists_resources(&dirs.run);
    let parsed = hearth_config::parse(&sources, &environment);
    let errors: Vec<_> = parsed.diagnostics.iter().filter(|diagnostic| diagnostic.level == Level::Error).collect();
    if !errors.is_empty() && errors.iter().all(|error| error.code == "unresolvable") {
        let titles: Vec<&str> = errors.iter().map(|error| error.title.as_str()).collect();
        return Ok(ReadAttempt::Unresolved(titles.join("; ")));
    }
    accept_parsed(&sources, parsed)
        .map(|(config, notes)| ReadAttempt::Ready(Box::new(StartConfig { config, notes, sources })))
}

fn notify_systemd(state: &[NotifyState<'_>]) {
    // Without systemd there is nothing to notify.
    let _ = sd_notify::notify(state);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::fallback::{FileExaminer, save_loaded_files};
    use hearth_api::UnusableFiles;
    use std::os::unix::fs::PermissionsExt;

    /// Harm: a node stays down after a reboot, because an editor or a power cut has left NUL bytes in a file.
    #[test]
    fn a_file_that_is_not_text_is_replaced_by_the_saved_one_unless_it_holds_the_keys() {
        let root = tempfile::tempdir().unwrap();
        let dirs = Directories { config: root.path().into(), state: root.path().into(), run: root.path().into() };
        let write = |name: &str, text: &str| {
            std::fs::write(root.path().join(name), text).unwrap();
            std::fs::set_permissions(root.path().join(name), std::fs::Permissions::from_mode(0o600)).unwrap();
        };
        write("ha.cf", "node a b\nucast lo 192.0.2.2\n");
        write("haresources", "# Nothing yet.\n");
        write("authkeys", "auth 1\n1 sha256 7c1e9b04d6f2a83559e0b7a1c4d8f3267e5a90bc\n");
        let running = read_sources(&dirs, Some("a")).unwrap();
        save_loaded_files(&dirs, &running);

        for name in ["haresources", "ha.cf"] {
            write(name, "a\0 \0");
            let Ok(ReadAttempt::Ready(loaded)) = try_read_config(&dirs, Some("a")) else {
                panic!("{name}: no fallback")
            };
            assert!(loaded.sources == running && loaded.notes.contains("NUL bytes"), "{name}: {}", loaded.notes);
            assert_eq!(FileExaminer::default().examine(&dirs, &running), Some(UnusableFiles::Fallback));
        }

        write("authkeys", "a\0u\0");
        assert!(try_read_config(&dirs, Some("a")).is_err());
        assert_eq!(FileExaminer::default().examine(&dirs, &running), Some(UnusableFiles::Fatal));
    }
}
