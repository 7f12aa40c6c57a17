//! Completions and manual pages, made from the command line's own description and from docs/.

mod manual;
mod markdown;

use crate::args::Cli;
use crate::hearthd;
use crate::old;
use crate::page::write_out;
use crate::trouble::{Exit, Trouble};
use clap::CommandFactory;
use manual::MANUALS;
use roff::{Roff, roman};
use std::path::Path;

pub(crate) fn completions(shell: clap_complete::Shell) -> Result<Exit, Trouble> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "hearth", &mut script);
    write_out(&String::from_utf8_lossy(&script))?;
    Ok(Exit::Done)
}

/// hearth(1) on stdout, or all pages below `directory`: each command, hearthd(8), the old names, formats of files, guides.
pub(crate) fn man(directory: Option<&Path>) -> Result<Exit, Trouble> {
    let Some(directory) = directory else {
        let mut page = Vec::new();
        clap_mangen::Man::new(Cli::command())
            .render(&mut page)
            .map_err(|error| Trouble::new(Exit::Error, format!("cannot generate the manual page: {error}")))?;
        write_out(&String::from_utf8_lossy(&page))?;
        return Ok(Exit::Done);
    };
    let failed = |error: std::io::Error| {
        Trouble::new(Exit::Error, format!("cannot write manual pages into {}: {error}", directory.display()))
            .help("choose a writable directory")
    };
    let folder = |section: u8| directory.join(format!("man{section}"));
    [1, 5, 7, 8].into_iter().try_for_each(|section| std::fs::create_dir_all(folder(section))).map_err(failed)?;
    clap_mangen::generate_to(Cli::command().disable_help_subcommand(true), folder(1)).map_err(failed)?;
    let mut page = Vec::new();
    clap_mangen::Man::new(hearthd::Options::command()).section("8").render(&mut page).map_err(failed)?;
    std::fs::write(folder(8).join("hearthd.8"), page).map_err(failed)?;
    for (name, section, line, text) in old::pages() {
        let file = folder(section).join(format!("{name}.{section}"));
        std::fs::write(file, old_name(name, section, line, text)).map_err(failed)?;
    }
    for page in MANUALS {
        let file = folder(page.section).join(format!("{}.{}", page.name, page.section));
        std::fs::write(file, page.render()).map_err(failed)?;
    }
    Ok(Exit::Done)
}

/// The page of an old name: its help, line by line.
fn old_name(name: &str, section: u8, line: &str, text: &str) -> String {
    let section = section.to_string();
    let mut page = Roff::new();
    page.control("TH", [name, &section]);
    page.control("SH", ["NAME"]).text([roman(format!("{name} - {line}"))]);
    page.control("SH", ["DESCRIPTION"]).control("nf", []);
    for line in text.lines() {
        page.text([roman(line)]);
    }
    page.control("fi", []).control("SH", ["SEE ALSO"]).text([roman("hearth(1), hearthd(8)")]);
    page.render()
}
