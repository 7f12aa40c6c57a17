//! Finds the errors in the operator's configuration for which the server refuses every reload.

use crate::instance::Instance;
use crate::session::LocalSession;
use crate::settings::edit_lines;
use std::fmt;
use std::path::PathBuf;

/// Returns the first syntax error or unknown setting. A wrong value does not prevent the other changes.
const QUERY: &str = "\
    SELECT sourcefile, sourceline, error FROM pg_file_settings WHERE error IS NOT NULL AND sourceline IS NOT NULL \
    AND (name IS NULL OR (strpos(name, '.') = 0 AND lower(name) NOT IN (SELECT lower(name) FROM pg_settings))) ORDER BY seqno LIMIT 1";

/// A line that keeps the server from reloading and from starting.
pub(crate) struct ConfigError {
    file: PathBuf,
    line: usize,
    message: String,
}

pub(crate) async fn find_error(instance: &Instance, session: &mut LocalSession) -> anyhow::Result<Option<ConfigError>> {
    let row = session.query(instance, QUERY).await?.pop();
    Ok(row.and_then(|row| {
        Some(ConfigError { file: row.text(0).into(), line: row.number(1)?, message: row.text(2).into() })
    }))
}

impl ConfigError {
    /// Turns the line into a comment. It has never had an effect.
    pub(crate) fn disable_line(&self) -> anyhow::Result<bool> {
        edit_lines(&self.file, |lines| {
            if let Some(line) = lines.get_mut(self.line.saturating_sub(1)) {
                line.splice(..0, *b"# Hearth has disabled this line, because its error prevented a reload: ");
            }
        })
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {} of {} prevents a restart: {}", self.line, self.file.display(), self.message)
    }
}
