//! Generates the list of commands in docs/reference/cli.md from the definition of the command line.

use crate::items::{Item, join_words};
use crate::page::update_section;
use crate::source::read;
use std::collections::BTreeSet;

#[test]
fn the_manual_describes_every_command_as_the_help_does() {
    let source = read("crates/programs/hearth/src/args.rs");
    let commands = Item::parse(&source, source.find("enum Command {").expect("the commands")).children;
    let line = |command: &Item| {
        let name = command.option("command", "name").map_or_else(|| join_words(&command.name, '-'), str::to_owned);
        format!("* `{name}`: {}.\n", command.summary)
    };
    let visible = commands.iter().filter(|command| command.option("command", "hide").is_none());
    let lines: BTreeSet<String> = visible.map(line).collect();
    update_section("docs/reference/cli.md", "All commands", "* ", &String::from_iter(lines));
}
