//! The sources from which an importer reads the original files.

use anyhow::Context;
use std::path::Path;

/// Access to the files of the node whose configuration is translated.
pub trait FileSource {
    /// Returns the text of a file.
    fn read(&mut self, path: &Path) -> anyhow::Result<String>;
    /// Returns the names in a directory.
    fn list(&mut self, directory: &Path) -> anyhow::Result<Vec<String>>;
}

/// The file system of the local host.
pub struct LocalFiles;

impl FileSource for LocalFiles {
    fn read(&mut self, path: &Path) -> anyhow::Result<String> {
        hearth_runtime::files::read_text(path)?.with_context(|| format!("{} does not exist", path.display()))
    }

    fn list(&mut self, directory: &Path) -> anyhow::Result<Vec<String>> {
        let entries = std::fs::read_dir(directory).with_context(|| directory.display().to_string())?;
        Ok(entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect())
    }
}
