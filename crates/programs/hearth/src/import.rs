//! `hearth import`: translates the files of keepalived or Pacemaker, and reports the outcome for every line.

use crate::check::differences::{UNFENCED_TAKEOVER, WAIT_FOR_PROOF, describe_data_wait, offer_unfenced_takeover};
use crate::error::{CliError, Exit};
use crate::hearthd_check;
use crate::output::write_stdout;
use clap::{Args, Subcommand};
use hearth_config::FileKind;
use hearth_import::pacemaker::{self, Cib, Corosync, NetworkLookup, NodeAddresses};
use hearth_import::{FileSource, ImportResult, LocalFiles, OutputFile, keepalived};
use hearth_types::GroupSpec;
use std::io::Write as _;
use std::net::IpAddr;
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// The longest part of a generated file that a refusal quotes.
const MAX_QUOTED_BYTES: usize = 80;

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
        /// Let groups that hold data fail over without fencing, as they did under Pacemaker
        #[arg(long, value_name = "NAME", value_parser = [UNFENCED_TAKEOVER])]
        accept: Vec<String>,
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

pub(crate) fn run(command: &ImportCommand) -> Result<Exit, CliError> {
    let (translation, options) = match command {
        ImportCommand::Keepalived { nodes, output } => {
            let read = |argument: &String| match argument.split_once('=') {
                Some((name, path)) => read_keepalived(name, Path::new(path), &mut LocalFiles),
                None => Ok(keepalived::KeepalivedNode::with_assumed_config(argument)),
            };
            (translate_keepalived(&nodes.iter().map(read).collect::<Result<Vec<_>, _>>()?)?, output)
        }
        ImportCommand::Pacemaker { corosync, cib, accept, output } => {
            let (name, text) = crate::crm_file::read_text(cib)?;
            let addresses = local_addresses().unwrap_or_default();
            let nodes = [NodeAddresses { name: "", addresses: &addresses }];
            let network = NetworkLookup { resolve: &pacemaker::resolve_host, nodes: &nodes };
            (translate_pacemaker(corosync, &mut LocalFiles, (&name, &text), &network, accept)?, output)
        }
    };

    if options.output.is_none() && !translation.is_refused() {
        write_stdout(&translation.files_text())?;
    }
    write_stdout(&translation.report_text(options.verbose))?;
    require_complete(&translation)?;

    if let Some(config) = hearthd_check::parse_config(|kind| generated_text(&translation, kind)) {
        let forecast = crate::check::forecast::Forecast::new(&config).protection_summary();
        write_stdout(&format!("With these files:\n  {}\n\n", hearth_display::sanitize(&forecast)))?;
    }

    if let Some(directory) = &options.output {
        write_files(directory, translation)?;
        let directory = directory.display();
        write_stdout(&format!(
            "The files are in {directory}. Copy them to /etc/ha.d on every node, and run `hearth check`.\n"
        ))?;
    }
    Ok(Exit::Success)
}

/// Reads the keepalived.conf of a node.
pub(crate) fn read_keepalived(
    name: &str,
    path: &Path,
    files: &mut dyn FileSource,
) -> Result<keepalived::KeepalivedNode, CliError> {
    keepalived::KeepalivedNode::read(name, path, files)
        .map_err(|error| CliError::from_error(Exit::Configuration, error))
}

/// Translates the keepalived.conf of all nodes.
pub(crate) fn translate_keepalived(nodes: &[keepalived::KeepalivedNode]) -> Result<ImportResult, CliError> {
    keepalived::translate(nodes).map(check_files).map_err(|error| {
        CliError::from_error(Exit::Usage, error).help("write: hearth import keepalived lb1=lb1.conf lb2=lb2.conf")
    })
}

/// Translates corosync.conf and the CIB, which is passed as its file name and its text. Prints the errors of the CIB.
/// `accepted` has the values of `--accept`.
pub(crate) fn translate_pacemaker(
    corosync: &Path,
    files: &mut dyn FileSource,
    (name, cib): (&str, &str),
    network: &NetworkLookup<'_>,
    accepted: &[String],
) -> Result<ImportResult, CliError> {
    let corosync = Corosync::read(corosync, files).map_err(|error| CliError::from_error(Exit::Configuration, error))?;
    let file = crate::crm_file::parse_crm_file(name.to_owned(), cib)?;
    let cib = Cib {
        name,
        crm_text: file.crm_text(),
        problems: file.problems(),
        line_of: &|offset| file.line_of_crm_offset(offset),
        check: hearthd_check::crm_diagnostics,
    };
    let mut translation = pacemaker::translate(&corosync, &cib, network);
    translate_unfenced_takeover(&mut translation, accepted);
    Ok(check_files(translation))
}

/// Adds `unfenced_takeover yes` where the cluster needs it to fail over as before. If any group holds data, only the
/// operator may decide that, because two nodes could then write to it.
fn translate_unfenced_takeover(translation: &mut ImportResult, accepted: &[String]) {
    let Some(config) = hearthd_check::parse_config(|kind| generated_text(translation, kind)) else { return };
    let is_allowed = match describe_data_wait(&config) {
        Some(_) if accepted.iter().any(|name| name == UNFENCED_TAKEOVER) => true,
        Some(wait) => return translation.add_change(WAIT_FOR_PROOF, offer_unfenced_takeover(&wait)),
        None => translation.is_unfenced_majority && !config.resources.groups.iter().any(GroupSpec::holds_data),
    };
    if let Some(ha_cf) = translation.files.iter_mut().find(|file| is_allowed && file.name == FileKind::HaCf.name()) {
        ha_cf.text += "unfenced_takeover yes\n";
    }
}

/// Refuses an import whose files `hearth check` would reject on any of their nodes.
fn check_files(mut translation: ImportResult) -> ImportResult {
    if !translation.is_refused()
        && let Some(reason) = find_error(&translation)
    {
        translation.refuse(reason);
    }
    translation
}

fn find_error(translation: &ImportResult) -> Option<String> {
    let error_in_text = |file: &OutputFile| {
        if let Err(reason) = hearth_runtime::files::check_limits(&file.text) {
            return Some(format!("the generated file {} would be {reason}", file.name));
        }
        let diagnostic = file.name.starts_with("lvs-").then(|| hearthd_check::find_balancer_error(&file.text))??;
        Some(describe_error(file, diagnostic.span, &diagnostic.title))
    };
    translation.files.iter().find_map(error_in_text).or_else(|| {
        let diagnostic = hearthd_check::find_error(|kind| generated_text(translation, kind))?;
        let file = translation.files.iter().find(|file| file.name == diagnostic.file.name())?;
        Some(describe_error(file, diagnostic.span, &diagnostic.title))
    })
}

/// Describes an error in a generated file. The operator cannot look that file up, so the text at `span` is quoted.
fn describe_error(file: &OutputFile, span: Option<Range<usize>>, title: &str) -> String {
    let word = span
        .and_then(|span| file.text.get(span))
        .filter(|word| !title.contains(word) && word.len() <= MAX_QUOTED_BYTES);
    let place =
        word.filter(|_| file.name != FileKind::Crm.name()).map(|word| format!(" at `{word}`")).unwrap_or_default();
    format!("`hearth check` would reject the generated file {}{place}: {title}", file.name)
}

fn generated_text(translation: &ImportResult, kind: FileKind) -> Option<String> {
    Some(translation.files.iter().find(|generated| generated.name == kind.name())?.text.clone())
}

/// Fails if a line of the original files was refused.
pub(crate) fn require_complete(translation: &ImportResult) -> Result<(), CliError> {
    if translation.is_refused() {
        return Err(CliError::new(Exit::Configuration, "the configuration cannot be translated completely")
            .help("change or remove what is refused above, in a copy of the files"));
    }
    Ok(())
}

/// Returns the addresses of this machine, each with its prefix length and interface.
pub(crate) fn local_addresses() -> std::io::Result<Vec<(IpAddr, u8, String)>> {
    let network = hearth_runtime::NetworkSnapshot::read()?;
    let addresses = network.addresses.iter();
    Ok(addresses
        .filter_map(|address| Some((address.ip, address.prefix, network.links.get(&address.index)?.name.clone())))
        .collect())
}

/// Returns the `authkeys` file for a translation, with a new random key.
pub(crate) fn new_authkeys(translation: &ImportResult) -> Result<OutputFile, CliError> {
    let bytes: [u8; 32] =
        hearth_runtime::random_bytes().map_err(|error| CliError::new(Exit::Error, error.to_string()))?;
    let key: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let method = if translation.needs_encryption { "aes-siv" } else { "sha256" };
    Ok(OutputFile::new("authkeys", format!("auth 1\n1 {method} {key}\n"), 0o600))
}

fn write_files(directory: &Path, translation: ImportResult) -> Result<(), CliError> {
    let authkeys = new_authkeys(&translation)?;
    let files = [translation.files, vec![authkeys]].concat();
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
