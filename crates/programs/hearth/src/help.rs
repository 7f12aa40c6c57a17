//! `hearth --help` and `hearth help --all`: the commands, grouped by task.

use crate::args::{COMMANDS_BY_TASK, Cli, EVERYDAY_COMMANDS};
use clap::{Command, CommandFactory};
use std::fmt::Write as _;
use std::io::IsTerminal;

const USAGE: &str = "Usage: hearth [--node HOST] [--socket PATH] COMMAND [OPTIONS]";

/// The first step on a machine without a configuration.
pub(crate) const FIRST_STEP: &str = "`hearth setup` creates a cluster, and `man hearth-guide` explains each step";

/// The width of the column with the names of commands and tasks.
const NAME_WIDTH: usize = 13;

/// Returns the definition of the command line. Its help is short on a terminal, and complete for a program that reads it.
pub(crate) fn command_with_help() -> Command {
    let cli = Cli::command();
    let help = if std::io::stdout().is_terminal() { short_help(&cli) } else { full_help(&cli) };
    cli.override_help(help)
}

/// Returns a help text that fits on a terminal of 80 columns and 24 lines.
fn short_help(cli: &Command) -> String {
    let mut text =
        format!("{USAGE}\n{FIRST_STEP}.\n\nEveryday:\n{}\nMore commands:\n", describe_commands(cli, EVERYDAY_COMMANDS));
    for (task, names) in COMMANDS_BY_TASK {
        let _ = writeln!(text, "  {:NAME_WIDTH$}{}", format!("{task}:"), names.join(", "));
    }
    text + "\nSee `hearth COMMAND --help` for options, and `hearth help --all` for the rest.\n"
}

/// Returns the help text that describes every command, the global options and the exit codes.
///
/// Scripts take the first word of each line below `Commands:`, so the tasks are written in the second column.
pub(crate) fn full_help(cli: &Command) -> String {
    let mut text = format!("{USAGE}\n{FIRST_STEP}.\n\nCommands:\n");
    for (task, names) in [("Everyday", EVERYDAY_COMMANDS)].iter().chain(COMMANDS_BY_TASK) {
        let _ = write!(text, "  {:NAME_WIDTH$}--- {task} ---\n{}", "", describe_commands(cli, names));
    }
    let options = cli.clone().help_template("Options:\n{options}{after-help}").render_help();
    format!("{text}\n{options}")
}

/// Returns one line for each command.
fn describe_commands(cli: &Command, names: &[&str]) -> String {
    let mut text = String::new();
    for name in names {
        let about = cli.find_subcommand(name).and_then(Command::get_about).map(ToString::to_string);
        let _ = writeln!(text, "  {name:NAME_WIDTH$}{}", about.unwrap_or_default());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_short_help_fits_on_a_small_terminal() {
        let help = short_help(&Cli::command());
        assert!(help.lines().count() < 24 && help.lines().all(|line| line.len() <= 80), "{help}");
    }

    /// Harm: a new command is missing from the help, so nobody finds it.
    #[test]
    fn every_command_belongs_to_exactly_one_task() {
        let cli = Cli::command();
        let mut defined: Vec<&str> =
            cli.get_subcommands().filter(|command| !command.is_hide_set()).map(Command::get_name).collect();
        let mut grouped: Vec<&str> =
            COMMANDS_BY_TASK.iter().flat_map(|(_, names)| *names).chain(EVERYDAY_COMMANDS).copied().collect();
        defined.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, defined);
    }
}
