//! Warns of a `hearth migrate` that was interrupted. Until it has finished, a node that boots waits for all others, or
//! does not start hearthd at all.

use hearth_api::Status;
use std::path::Path;

/// The file in the run directory that exists while a migration or its undo is unfinished.
pub const UNFINISHED_MIGRATION_FILE: &str = "unfinished-migration";

/// Adds a warning to the summary if a migration is unfinished. The run directory is in memory, so this does not block.
pub(super) fn add_warning(run_dir: &Path, status: &mut Status) {
    if !run_dir.join(UNFINISHED_MIGRATION_FILE).exists() {
        return;
    }
    status.summary += " A migration is unfinished, so the service may not return after a reboot. Repeat the last \
                       `hearth migrate` command.";
    status.degrade();
}
