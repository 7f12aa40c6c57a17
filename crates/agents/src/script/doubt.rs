//! Whose word counts on whether a service runs.
//!
//! Old scripts know no `status`, or say yes to everything. Acting on that stops and starts a healthy database for ever, and a
//! standby that "finds it running" takes it from its owner. What a script says is therefore held against what was just done
//! and against the processes that are there; once it is found wrong it is named, and not heeded any more.

use super::Call;
use crate::process::census::unreadable;
use std::fs;
use std::io;
use std::path::PathBuf;

/// What is known of a resource whose status was found wrong on this machine. It stands in a file until the machine boots: the
/// next daemon must not ask that status either.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Doubt {
    /// What was done last: it was started, not stopped.
    pub started: bool,
    /// Its processes are known: it runs while one of them does. Else it runs from its start to its stop.
    pub by_processes: bool,
    /// Its status says yes to everything; else it does not say that it runs when it does.
    pub affirms: bool,
}

impl Doubt {
    /// What was found out before, if anything.
    pub(super) fn of(call: &Call<'_>) -> io::Result<Option<Doubt>> {
        let Some(path) = place(call) else { return Ok(None) };
        match fs::read_to_string(&path) {
            Ok(text) => Ok(Doubt::read(&text)),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
            Err(error) => Err(unreadable(&path, &error)),
        }
    }

    /// Keeps it, and names it once.
    pub(super) fn keep(self, call: &Call<'_>, why: &str) {
        let id = &call.request.resource.id;
        if call.doubt.is_none() {
            let instead = match self.by_processes {
                true => "Hearth will monitor its processes instead",
                false => "the service cannot be monitored, so a crash will go unnoticed",
            };
            tracing::warn!(resource = %id, "{} is unreliable: {why}; {instead}", call.status_of());
        }
        let Some(path) = place(call) else { return };
        let folder = path.parent().map_or(Ok(()), fs::create_dir_all);
        if let Err(error) = folder.and_then(|()| fs::write(&path, self.text())) {
            tracing::warn!(
                resource = %id,
                "cannot record that the status action is unreliable, so a restarted hearthd will trust it: {}: {error}",
                path.display()
            );
        }
    }

    /// Its status has been found right, or there is nothing to be known any more.
    pub(super) fn forget(call: &Call<'_>) {
        if let Some(path) = place(call).filter(|_| call.doubt.is_some()) {
            let _ = fs::remove_file(path);
        }
    }

    fn text(self) -> String {
        let word = |is, yes, no| if is { yes } else { no };
        let words = [
            word(self.started, "started", "stopped"),
            word(self.by_processes, "processes", "orders"),
            word(self.affirms, "affirms", "denies"),
        ];
        words.join(" ") + "\n"
    }

    fn read(text: &str) -> Option<Doubt> {
        let all = [true, false].into_iter().flat_map(|started| {
            [true, false]
                .into_iter()
                .flat_map(move |by_processes| [true, false].map(|affirms| Doubt { started, by_processes, affirms }))
        });
        all.into_iter().find(|doubt| doubt.text() == text)
    }
}

/// Beside the states of resources without processes, which are gone with the next boot, too.
fn place(call: &Call<'_>) -> Option<PathBuf> {
    let surroundings = call.scripts.surroundings();
    Some(PathBuf::from(surroundings.get("HA_RSCTMP")?).join(format!("hearth-doubt-{}", call.kin.name())))
}
