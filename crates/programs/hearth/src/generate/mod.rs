//! Generates shell completions and manual pages from the definition of the command line and from docs/.

mod manual;
mod markdown;

use crate::args::Cli;
use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use crate::{compat, hearthd};
use clap::CommandFactory;
use manual::MANUALS;
use roff::{Roff, roman};
use std::path::Path;

pub(crate) fn print_completions(shell: clap_complete::Shell) -> Result<Exit, CliError> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "hearth", &mut script);
    write_stdout(&String::from_utf8_lossy(&script))?;
    Ok(Exit::Success)
}

/// Prints hearth(1) on stdout, or writes all pages below `directory`: the commands, hearthd(8), the emulated tools, the
/// file formats and the guides.
pub(crate) fn generate_man_pages(directory: Option<&Path>) -> Result<Exit, CliError> {
    let Some(directory) = directory else {
        let mut page = Vec::new();
        clap_mangen::Man::new(Cli::command())
            .render(&mut page)
            .map_err(|error| CliError::new(Exit::Error, format!("cannot generate the manual page: {error}")))?;
        write_stdout(&String::from_utf8_lossy(&page))?;
        return Ok(Exit::Success);
    };

    let write_error = |error: std::io::Error| {
        CliError::new(Exit::Error, format!("cannot write manual pages into {}: {error}", directory.display()))
            .help("choose a writable directory")
    };
    let section_dir = |section: u8| directory.join(format!("man{section}"));
    [1, 5, 7, 8]
        .into_iter()
        .try_for_each(|section| std::fs::create_dir_all(section_dir(section)))
        .map_err(write_error)?;

    clap_mangen::generate_to(Cli::command().disable_help_subcommand(true), section_dir(1)).map_err(write_error)?;
    let mut page = Vec::new();
    clap_mangen::Man::new(hearthd::Options::command()).section("8").render(&mut page).map_err(write_error)?;
    std::fs::write(section_dir(8).join("hearthd.8"), page).map_err(write_error)?;

    for (name, section, summary, text) in compat::manual_pages() {
        let file = section_dir(section).join(format!("{name}.{section}"));
        std::fs::write(file, render_emulated_tool_page(name, section, summary, text)).map_err(write_error)?;
    }
    for page in MANUALS {
        let file = section_dir(page.section).join(format!("{}.{}", page.name, page.section));
        std::fs::write(file, page.render()).map_err(write_error)?;
    }

    Ok(Exit::Success)
}

/// Renders the manual page of an emulated tool from its help text, keeping the line breaks.
fn render_emulated_tool_page(name: &str, section: u8, summary: &str, text: &str) -> String {
    let section = section.to_string();
    let mut page = Roff::new();
    page.control("TH", [name, &section]);
    page.control("SH", ["NAME"]).text([roman(format!("{name} - {summary}"))]);
    page.control("SH", ["DESCRIPTION"]).control("nf", []);
    for line in text.lines() {
        page.text([roman(line)]);
    }
    page.control("fi", []).control("SH", ["SEE ALSO"]).text([roman("hearth(1), hearthd(8)")]);
    page.render()
}
