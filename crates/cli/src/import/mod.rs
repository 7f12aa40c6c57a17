//! `hearth import`: translates the files of keepalived or Pacemaker, and reports what became of every line.

pub(crate) mod blocks;
pub(crate) mod in_memory;
pub(crate) mod keepalived;
pub(crate) mod pacemaker;
mod translation;

pub(crate) use translation::{OutputFile, Translation, Verdict};

use crate::page::write_out;
use crate::trouble::{Exit, Trouble};
use clap::{Args, Subcommand};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

#[derive(Debug, Subcommand)]
pub(crate) enum ImportCommand {
    /// Translate the keepalived.conf of all nodes
    Keepalived {
        /// Each node and its keepalived.conf. Without FILE, the first node's file is used, with a lower priority
        #[arg(required = true, num_args = 2..=96, value_name = "NODE[=FILE]")]
        nodes: Vec<String>,
        #[command(flatten)]
        output: OutputOptions,
    },
    /// Translate corosync.conf and the CIB
    Pacemaker {
        /// Usually /etc/corosync/corosync.conf
        corosync: PathBuf,
        /// The output of `cibadmin -Q`, or a file in crm syntax
        cib: PathBuf,
        #[command(flatten)]
        output: OutputOptions,
    },
}

#[derive(Debug, Args)]
pub(crate) struct OutputOptions {
    /// Write the files and a new key into this directory instead of printing them. No file is overwritten
    #[arg(long, short, value_name = "DIR")]
    output: Option<PathBuf>,
    /// Also list the lines that were translated as they are
    #[arg(long, short)]
    verbose: bool,
}

/// Access to the files of the node whose configuration is translated.
pub(crate) trait Files {
    /// Returns the text of a file, or the reason why it cannot be read.
    fn read(&mut self, path: &Path) -> Result<String, String>;
    /// Returns the names in a directory.
    fn list(&mut self, directory: &Path) -> Result<Vec<String>, String>;
}

/// The files of this machine.
pub(crate) struct LocalFiles;

impl Files for LocalFiles {
    fn read(&mut self, path: &Path) -> Result<String, String> {
        let text = hearth_runtime::files::read_text(path).map_err(|error| error.to_string())?;
        text.ok_or_else(|| format!("{} does not exist", path.display()))
    }

    fn list(&mut self, directory: &Path) -> Result<Vec<String>, String> {
        let entries = std::fs::read_dir(directory).map_err(|error| format!("{}: {error}", directory.display()))?;
        Ok(entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect())
    }
}

pub(crate) fn run(command: &ImportCommand) -> Result<Exit, Trouble> {
    let (translation, options) = match command {
        ImportCommand::Keepalived { nodes, output } => {
            let read = |word: &String| match word.split_once('=') {
                Some((name, path)) => keepalived::Node::read(name, Path::new(path), &mut LocalFiles),
                None => Ok(keepalived::Node::assumed(word)),
            };
            (keepalived::translate(&nodes.iter().map(read).collect::<Result<Vec<_>, _>>()?)?, output)
        }
        ImportCommand::Pacemaker { corosync, cib, output } => {
            let (name, text) = crate::crm_file::text_of(cib)?;
            let interface = |address| pacemaker::interface_for(&hearth_runtime::Snapshot::read().ok()?, address);
            let network = pacemaker::Network { resolve: &pacemaker::resolve, interface: &interface };
            (pacemaker::translate(corosync, &mut LocalFiles, (&name, &text), &network)?, output)
        }
    };
    if options.output.is_none() && !translation.is_refused() {
        write_out(&translation.files_text())?;
    }
    write_out(&translation.report_text(options.verbose))?;
    translation.require_complete()?;
    let file =
        |kind: hearth_config::FileKind| Some(translation.files.iter().find(|it| it.name == kind.name())?.text.clone());
    if let Some(config) = crate::hearthd_check::config_of(file) {
        let forecast = crate::check::forecast::Forecast::new(&config).protection();
        write_out(&format!("With these files:\n  {}\n\n", crate::page::clean(&forecast)))?;
    }
    if let Some(directory) = &options.output {
        write_files(directory, translation.files)?;
        let directory = directory.display();
        write_out(&format!(
            "The files are in {directory}. Copy them to /etc/ha.d on every node, and run `hearth check`.\n"
        ))?;
    }
    Ok(Exit::Done)
}

/// Returns authkeys with a new random key.
pub(crate) fn new_authkeys() -> Result<OutputFile, Trouble> {
    let bytes: [u8; 32] = hearth_runtime::random_bytes().map_err(|error| Trouble::new(Exit::Error, error))?;
    let key: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    Ok(OutputFile::new("authkeys", format!("auth 1\n1 sha256 {key}\n"), 0o600))
}

fn write_files(directory: &Path, mut files: Vec<OutputFile>) -> Result<(), Trouble> {
    files.push(new_authkeys()?);
    if let Some(path) = files.iter().map(|file| directory.join(&file.name)).find(|path| path.symlink_metadata().is_ok())
    {
        let trouble = Trouble::new(Exit::Error, format!("{} exists already, so nothing was written", path.display()));
        return Err(trouble.help("name an empty directory"));
    }
    for file in files {
        let path = directory.join(&file.name);
        let write = || {
            std::fs::create_dir_all(path.parent().unwrap_or(directory))?;
            let mut new = std::fs::OpenOptions::new().write(true).create_new(true).mode(file.mode).open(&path)?;
            new.write_all(file.text.as_bytes())
        };
        write().map_err(|error| Trouble::new(Exit::Error, format!("cannot write {}: {error}", path.display())))?;
    }
    Ok(())
}
