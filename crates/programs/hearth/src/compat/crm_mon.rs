//! `crm_mon`: emulates Pacemaker's status monitor.

use super::status_xml;
use crate::connection::RESPONSE_TIMEOUT;
use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use crate::status::{self, StatusOptions};
use hearth_display::OutputStyle;
use std::path::{Path, PathBuf};

/// Pacemaker's exit code for an invalid command line.
const EXIT_USAGE: u8 = 64;
/// Pacemaker's exit code if the cluster is not running on this node.
const EXIT_DISCONNECTED: u8 = 102;
/// Pacemaker's exit code for any other failure.
const EXIT_FAILED: u8 = 1;

pub(super) const CRM_MON_HELP: &str = "\
usage: crm_mon [-1|-X|--as-html=FILE] [display options]

  -1, --one-shot       print the status once, instead of at each change
  -X, --as-xml         print it once as Pacemaker's older XML; --output-as=xml prints the current one
      --as-html=FILE   write it once as a page; --output-as=html prints the page
Options that only change the display (-r -n -f -A -R -t -c -o -m -L -D -b -j -i -I -U -N -V, their long names, --node and
--resource) are accepted: the whole status is shown.
Hearth emulates this Pacemaker tool; see also: hearth status --help
";

/// The options that only change the display: short name, long name, and the kind of value.
const DISPLAY_OPTIONS: [(char, &str, OptionValue); 21] = [
    ('r', "inactive", OptionValue::None),
    ('n', "group-by-node", OptionValue::None),
    ('f', "failcounts", OptionValue::None),
    ('A', "show-node-attributes", OptionValue::None),
    ('R', "show-detail", OptionValue::None),
    ('t', "timing-details", OptionValue::None),
    ('c', "tickets", OptionValue::None),
    ('o', "operations", OptionValue::None),
    ('D', "hide-headers", OptionValue::None),
    ('b', "brief", OptionValue::None),
    ('j', "pending", OptionValue::None),
    ('N', "disable-ncurses", OptionValue::None),
    ('V', "verbose", OptionValue::None),
    ('Q', "quiet", OptionValue::None),
    ('m', "fence-history", OptionValue::Attached),
    ('L', "neg-locations", OptionValue::Attached),
    ('i', "interval", OptionValue::Mandatory),
    ('I', "include", OptionValue::Mandatory),
    ('U', "exclude", OptionValue::Mandatory),
    ('\0', "node", OptionValue::Mandatory),
    ('\0', "resource", OptionValue::Mandatory),
];

/// The way in which an option takes a value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OptionValue {
    /// The option has no value.
    None,
    /// The value is optional, and must be attached to the option.
    Attached,
    /// The value is attached to the option, or is the next argument.
    Mandatory,
}

/// The requested output format.
#[derive(Debug, PartialEq, Eq)]
enum OutputFormat {
    Text,
    /// XML. If the command line is given, the root element is `pacemaker-result`, and otherwise `crm_mon`.
    Xml(Option<String>),
    /// HTML, written to the given file or else to stdout.
    Html(Option<PathBuf>),
}

/// Runs `crm_mon`, and returns the exit code.
pub(crate) fn run(socket: &Path, arguments: &[String]) -> u8 {
    let (mut once, mut by_node, mut output_format) = (false, false, OutputFormat::Text);
    let mut args = arguments.iter();
    while let Some(argument) = args.next() {
        let argument = match argument.as_str() {
            "--output-as" | "--output-to" if args.len() > 0 => {
                format!("{argument}={}", args.next().map_or("", |value| value))
            }
            _ => argument.clone(),
        };

        match argument.as_str() {
            "--one-shot" => once = true,
            "-h" | "-?" | "--help" | "--help-all" => {
                return exit_code("crm_mon", write_stdout(CRM_MON_HELP).map(|_| Exit::Success));
            }
            "--version" | "-$" => {
                let text = format!("hearth {}\n", env!("CARGO_PKG_VERSION"));
                return exit_code("crm_mon", write_stdout(&text).map(|_| Exit::Success));
            }
            "--output-as=text" | "--output-as=console" | "--no-headers" | "--output-to=-" => {}
            "--as-xml" => output_format = OutputFormat::Xml(None),
            "--output-as=xml" => output_format = OutputFormat::Xml(Some(format!("crm_mon {}", arguments.join(" ")))),
            "--output-as=html" => output_format = OutputFormat::Html(None),
            "--as-html" if args.len() > 0 => output_format = OutputFormat::Html(args.next().map(PathBuf::from)),
            file if file.starts_with("--as-html=") => {
                output_format = OutputFormat::Html(Some(file["--as-html=".len()..].into()))
            }
            other => match parse_display_option(other) {
                Some(DisplayFlags { shows_once, as_xml, groups_by_node, value_follows }) => {
                    once |= shows_once;
                    if as_xml {
                        output_format = OutputFormat::Xml(None);
                    }
                    by_node |= groups_by_node;
                    if value_follows {
                        args.next();
                    }
                }
                None => {
                    let text = format!("{other} is not supported");
                    let help = "use `crm_mon -1` for text, or `hearth status --json` for machine-readable output";
                    CliError::new(Exit::Usage, text).help(help).print("crm_mon");
                    return EXIT_USAGE;
                }
            },
        }
    }

    exit_code("crm_mon", show_status(socket, once, by_node, &output_format))
}

fn show_status(socket: &Path, once: bool, by_node: bool, output_format: &OutputFormat) -> Result<Exit, CliError> {
    match output_format {
        OutputFormat::Text => {
            let options = StatusOptions { watch: !once, is_crm_mon: true, ..StatusOptions::default() };
            return status::run(socket, &options, &OutputStyle::for_stdout());
        }
        OutputFormat::Xml(request) => write_stdout(&status_xml::render_status(
            &status::fetch_status(socket, RESPONSE_TIMEOUT)?,
            by_node,
            request.as_deref(),
        ))?,
        OutputFormat::Html(None) => {
            write_stdout(&hearth_web::static_page(status::fetch_status(socket, RESPONSE_TIMEOUT)?))?
        }
        OutputFormat::Html(Some(file)) => {
            let page = hearth_web::static_page(status::fetch_status(socket, RESPONSE_TIMEOUT)?);
            std::fs::write(file, page)
                .map_err(|error| CliError::new(Exit::Error, format!("cannot write {}: {error}", file.display())))?;
            true
        }
    };
    Ok(Exit::Success)
}

/// The effect of one argument that consists of display options.
#[derive(Debug, Default)]
struct DisplayFlags {
    shows_once: bool,
    as_xml: bool,
    groups_by_node: bool,
    value_follows: bool,
}

/// Parses an argument that consists of display options. Returns `None` for any other argument.
fn parse_display_option(argument: &str) -> Option<DisplayFlags> {
    if let Some(long) = argument.strip_prefix("--") {
        let (name, value) = long.split_once('=').map_or((long, None), |(name, value)| (name, Some(value)));
        let (_, _, value_kind) = DISPLAY_OPTIONS.iter().find(|(_, long_name, _)| *long_name == name)?;
        let is_valid = value.is_none() || *value_kind != OptionValue::None;
        return is_valid.then_some(DisplayFlags {
            groups_by_node: name == "group-by-node",
            value_follows: value.is_none() && *value_kind == OptionValue::Mandatory,
            ..DisplayFlags::default()
        });
    }

    let flags = argument.strip_prefix('-').filter(|flags| !flags.is_empty())?;
    let mut parsed = DisplayFlags::default();
    for (index, flag) in flags.char_indices() {
        if matches!(flag, '1' | 'X') {
            if flag == '1' {
                parsed.shows_once = true;
            } else {
                parsed.as_xml = true;
            }
            continue;
        }
        parsed.groups_by_node |= flag == 'n';
        match DISPLAY_OPTIONS.iter().find(|(short_name, _, _)| *short_name == flag)?.2 {
            OptionValue::None => {}
            OptionValue::Attached => break,
            OptionValue::Mandatory => {
                parsed.value_follows = flags[index + 1..].is_empty();
                break;
            }
        }
    }
    Some(parsed)
}

/// Converts a result to Pacemaker's exit code. An error is printed with `program` as its prefix.
fn exit_code(program: &str, result: Result<Exit, CliError>) -> u8 {
    match result {
        Ok(_) => 0,
        Err(error) => {
            error.print(program);
            if error.exit == Exit::NoDaemon { EXIT_DISCONNECTED } else { EXIT_FAILED }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a script receives XML of another structure, because the value of an option contains an `n`.
    #[test]
    fn only_the_option_n_groups_by_node() {
        for (argument, expected) in [("-1n", true), ("--group-by-node", true), ("-nIall", true), ("-Inodes", false)] {
            assert_eq!(parse_display_option(argument).unwrap().groups_by_node, expected, "{argument}");
        }
    }
}
