//! `hearth configure`: shows the resources in crm syntax, and changes them on all nodes at once.

mod change;
mod editor;
mod haresources;
mod masks;
mod merge;
mod text;

use crate::error::{CliError, Exit};
use crate::output::write_unmasked;
use clap::{Args, Subcommand};
use hearth_runtime::files;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigureCommand {
    /// Print all or part of resources.crm with passwords masked; `load` leaves masked passwords unchanged
    Show {
        /// Directory of ha.cf
        #[arg(long, short, value_name = "DIR", default_value = "/etc/ha.d")]
        directory: PathBuf,
        /// Show only these definitions, and those that refer to them
        #[arg(value_name = "ID")]
        ids: Vec<String>,
    },
    /// Replace resources.crm on all nodes with a file, after showing the plan
    Load {
        /// File in crm syntax, or the XML of `cibadmin -Q` or `pcs cluster cib`; `-` reads stdin
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Change only the definitions in the file, and keep all others
        #[arg(long, short)]
        update: bool,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Change resources.crm on all nodes in your editor ($VISUAL, $EDITOR)
    Edit {
        #[command(flatten)]
        options: ChangeOptions,
        /// Edit only these definitions
        #[arg(value_name = "ID")]
        ids: Vec<String>,
    },
    /// Show what `load` would change, and which resources would start, stop or move
    Diff {
        /// File in crm syntax, or XML; `-` reads stdin
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Change only the definitions in the file, and keep all others
        #[arg(long, short)]
        update: bool,
        /// Directory of ha.cf
        #[arg(long, short, value_name = "DIR", default_value = "/etc/ha.d")]
        directory: PathBuf,
    },
    /// Add a definition to resources.crm on all nodes, or replace the one with the same name
    Add {
        #[command(flatten)]
        options: ChangeOptions,
        /// The definition in crm syntax: primitive web apache op monitor interval=10s
        #[arg(value_name = "WORD", required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Remove definitions from resources.crm on all nodes, with the constraints that refer to them
    Remove {
        #[command(flatten)]
        options: ChangeOptions,
        /// Names of the definitions
        #[arg(value_name = "ID", required = true)]
        ids: Vec<String>,
    },
    /// Set the target-role of a resource in resources.crm, to start, stop, promote or demote it permanently
    Role {
        /// Resource, group or clone
        #[arg(value_name = "RESOURCE")]
        id: String,
        /// The new target-role
        #[arg(value_parser = ["Started", "Stopped", "Promoted", "Unpromoted"], ignore_case = true)]
        role: String,
        /// Directory of ha.cf
        #[arg(long, short, value_name = "DIR", default_value = "/etc/ha.d")]
        directory: PathBuf,
        /// Accepted for consistency with the other subcommands; `role` never asks for confirmation
        #[arg(long, short, hide = true)]
        yes: bool,
    },
    /// Print haresources in crm syntax, for resources.crm
    FromHaresources {
        /// Directory of ha.cf and haresources
        #[arg(long, short, value_name = "DIR", default_value = "/etc/ha.d")]
        directory: PathBuf,
    },
    /// Print the XML of `cibadmin -Q` or `pcs cluster cib` in crm syntax, for resources.crm
    ToCrm {
        /// The XML file; `-` reads stdin
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
}

#[derive(Clone, Debug, Args)]
pub(crate) struct ChangeOptions {
    /// Directory of ha.cf
    #[arg(long, short, value_name = "DIR", default_value = "/etc/ha.d")]
    pub(crate) directory: PathBuf,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(crate) yes: bool,
    /// Proceed even if a running group would have no node; implies --no-revert
    #[arg(long)]
    pub(crate) force: bool,
    /// Keep the change even if a group that was running fails with it
    #[arg(long)]
    pub(crate) no_revert: bool,
}

/// Runs a subcommand of `hearth configure`.
pub(crate) fn run(socket: &Path, command: &ConfigureCommand) -> Result<Exit, CliError> {
    match command {
        ConfigureCommand::Show { directory, ids } => show_definitions(directory, ids),
        ConfigureCommand::Load { file, update, options } => change::load_file(socket, file, *update, options),
        ConfigureCommand::Edit { options, ids } => editor::edit_definitions(socket, ids, options),
        ConfigureCommand::Diff { file, update, directory } => change::diff_file(socket, file, *update, directory),
        ConfigureCommand::Add { options, words } => change::add_definition(socket, words, options),
        ConfigureCommand::Remove { options, ids } => change::remove_definitions(socket, ids, options),
        ConfigureCommand::Role { id, role, directory, yes: _ } => change::set_role(socket, id, role, directory),
        ConfigureCommand::FromHaresources { directory } => haresources::print_haresources_as_crm(directory),
        ConfigureCommand::ToCrm { file } => crate::crm_file::print_as_crm(file),
    }
}

fn read_sources(directory: &Path) -> Result<hearth_config::Sources, CliError> {
    files::read_sources(directory).map_err(|error| {
        CliError::new(Exit::Configuration, format!("cannot read {error}")).help("to use another directory, add -d DIR")
    })
}

/// Returns the text of resources.crm in `directory`, or `None` if the file does not exist.
fn read_crm(directory: &Path) -> Result<Option<String>, CliError> {
    // The other files tell which secrets to mask, but a member of haclient may not read all of them.
    read_sources(directory).map(|sources| sources.crm).or_else(|error| {
        let text = files::read_text(&directory.join("resources.crm")).ok().flatten().ok_or(error)?;
        crate::crm_file::collect_secrets(&text);
        Ok(Some(text))
    })
}

/// Returns the text of resources.crm in `directory`. Fails if the file does not exist.
pub(crate) fn read_crm_text(directory: &Path) -> Result<String, CliError> {
    read_crm(directory)?.ok_or_else(|| {
        let text = format!("there is no resources.crm in {}", directory.display());
        CliError::new(Exit::Configuration, text)
            .help("to print haresources in crm syntax, run `hearth configure from-haresources`")
    })
}

fn show_definitions(directory: &Path, ids: &[String]) -> Result<Exit, CliError> {
    // Mask secrets only with `mask_secrets`, because `load` can restore only those masks. With any other masking,
    // loading the output again would replace a value with stars.
    let text = masks::mask_secrets(&read_crm_text(directory)?);
    if ids.is_empty() {
        write_unmasked(&text)?;
        return Ok(Exit::Success);
    }

    let mentions_id = |definition: &str| {
        let tokens: BTreeSet<&str> = definition.split([' ', '\t', '\n', ':', '\\']).collect();
        ids.iter().any(|id| tokens.contains(id.as_str()))
    };
    let definitions = hearth_crm::split_definitions(&text).into_iter().map(|definition| &text[definition.lines]);
    let found: String = definitions.filter(|lines| mentions_id(lines)).collect();
    if found.is_empty() {
        return Err(CliError::new(Exit::Negative, format!("resources.crm does not mention {}", ids.join(", "))));
    }
    write_unmasked(&found)?;
    Ok(Exit::Success)
}
