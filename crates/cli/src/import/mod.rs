//! `hearth import`: translates the files of keepalived or Pacemaker, and reports the outcome for every line.

pub(crate) mod blocks;
pub(crate) mod in_memory;
pub(crate) mod keepalived;
pub(crate) mod pacemaker;
mod translation;

pub(crate) use translation::{OutputFile, Translation, Verdict};

use crate::error::{CliError, Exit};
use crate::page::write_stdout;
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
pub(crate) trait FileSource {
    /// Returns the text of a file, or the reason why it cannot be read.
    fn read(&mut self, path: &Path) -> Result<String, String>;
    /// Returns the names in a directory.
    fn list(&mut self, directory: &Path) -> Result<Vec<String>, String>;
}

/// The file system of the local host.
pub(crate) struct LocalFiles;

impl FileSource for LocalFiles {
    fn read(&mut self, path: &Path) -> Result<String, String> {
        let text = hearth_runtime::files::read_text(path).map_err(|error| error.to_string())?;
        text.ok_or_else(|| format!("{} does not exist", path.display()))
    }

    fn list(&mut self, directory: &Path) -> Result<Vec<String>, String> {
        let entries = std::fs::read_dir(directory).map_err(|error| format!("{}: {error}", directory.display()))?;
        Ok(entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect())
    }
}

pub(crate) fn run(command: &ImportCommand) -> Result<Exit, CliError> {
    let (translation, options) = match command {
        ImportCommand::Keepalived { nodes, output } => {
            let read = |argument: &String| match argument.split_once('=') {
                Some((name, path)) => keepalived::Node::read(name, Path::new(path), &mut LocalFiles),
                None => Ok(keepalived::Node::assumed(argument)),
            };
            (keepalived::translate(&nodes.iter().map(read).collect::<Result<Vec<_>, _>>()?)?, output)
        }
        ImportCommand::Pacemaker { corosync, cib, output } => {
            let (name, text) = crate::crm_file::read_text(cib)?;
            let interface = |address| pacemaker::interface_for(&hearth_runtime::Snapshot::read().ok()?, address);
            let network = pacemaker::NetworkLookup { resolve: &pacemaker::resolve, interface: &interface };
            (pacemaker::translate(corosync, &mut LocalFiles, (&name, &text), &network)?, output)
        }
    };

    if options.output.is_none() && !translation.is_refused() {
        write_stdout(&translation.files_text())?;
    }
    write_stdout(&translation.report_text(options.verbose))?;
    translation.require_complete()?;

    let text_of = |kind: hearth_config::FileKind| {
        let generated = translation.files.iter().find(|generated| generated.name == kind.name())?;
        Some(generated.text.clone())
    };
    if let Some(config) = crate::hearthd_check::parse_config(text_of) {
        let forecast = crate::check::forecast::Forecast::new(&config).protection();
        write_stdout(&format!("With these files:\n  {}\n\n", crate::page::sanitize(&forecast)))?;
    }

    if let Some(directory) = &options.output {
        write_files(directory, translation.files)?;
        let directory = directory.display();
        write_stdout(&format!(
            "The files are in {directory}. Copy them to /etc/ha.d on every node, and run `hearth check`.\n"
        ))?;
    }
    Ok(Exit::Success)
}

/// Returns an `authkeys` file with a new random key.
pub(crate) fn new_authkeys() -> Result<OutputFile, CliError> {
    let bytes: [u8; 32] = hearth_runtime::random_bytes().map_err(|error| CliError::new(Exit::Error, error))?;
    let key: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    Ok(OutputFile::new("authkeys", format!("auth 1\n1 sha256 {key}\n"), 0o600))
}

fn write_files(directory: &Path, mut files: Vec<OutputFile>) -> Result<(), CliError> {
    files.push(new_authkeys()?);
    let mut paths = files.iter().map(|file| directory.join(&file.name));
    if let Some(path) = paths.find(|path| path.symlink_metadata().is_ok()) {
        let error = CliError::new(Exit::Error, format!("{} exists already, so nothing was written", path.display()));
        return Err(error.help("name an empty directory"));
    }

    for file in files {
        let path = directory.join(&file.name);
        let write = || {
            std::fs::create_dir_all(path.parent().unwrap_or(directory))?;
            let mut handle = std::fs::OpenOptions::new().write(true).create_new(true).mode(file.mode).open(&path)?;
            handle.write_all(file.text.as_bytes())
        };
        write().map_err(|error| CliError::new(Exit::Error, format!("cannot write {}: {error}", path.display())))?;
    }
    Ok(())
}
