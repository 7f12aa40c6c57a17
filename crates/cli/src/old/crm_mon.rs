//! `crm_mon`: Pacemaker's monitor.

use super::monitor;
use crate::connection::PATIENCE;
use crate::page::{Look, write_out};
use crate::status::{self, StatusOptions};
use crate::trouble::{Exit, Trouble};
use crate::web;
use std::path::{Path, PathBuf};

/// Pacemaker's code for a wrong command line.
const USAGE: u8 = 64;
/// Pacemaker's code for a cluster that does not run here.
const DISCONNECTED: u8 = 102;
/// Pacemaker's code for any other failure.
const FAILED: u8 = 1;

pub(super) const HELP: &str = "\
usage: crm_mon [-1|-X|--as-html=FILE] [display options]

  -1, --one-shot       print the status once, instead of at each change
  -X, --as-xml         print it once as Pacemaker's older XML; --output-as=xml prints the current one
      --as-html=FILE   write it once as a page; --output-as=html prints the page
Options that only change the display (-r -n -f -A -R -t -c -o -m -L -D -b -j -i -I -U -N -V, their long names, --node and
--resource) are accepted: the whole status is shown.
Hearth emulates this Pacemaker tool; see also: hearth status --help
";

/// Options that only change the display, by letter and by name, and whether a value follows.
const DISPLAY: [(char, &str, Value); 21] = [
    ('r', "inactive", Value::None),
    ('n', "group-by-node", Value::None),
    ('f', "failcounts", Value::None),
    ('A', "show-node-attributes", Value::None),
    ('R', "show-detail", Value::None),
    ('t', "timing-details", Value::None),
    ('c', "tickets", Value::None),
    ('o', "operations", Value::None),
    ('D', "hide-headers", Value::None),
    ('b', "brief", Value::None),
    ('j', "pending", Value::None),
    ('N', "disable-ncurses", Value::None),
    ('V', "verbose", Value::None),
    ('Q', "quiet", Value::None),
    ('m', "fence-history", Value::Glued),
    ('L', "neg-locations", Value::Glued),
    ('i', "interval", Value::Next),
    ('I', "include", Value::Next),
    ('U', "exclude", Value::Next),
    ('\0', "node", Value::Next),
    ('\0', "resource", Value::Next),
];

/// Whether an option has a value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Value {
    /// It has none.
    None,
    /// Only as the rest of the same word.
    Glued,
    /// As the rest of the same word, or as the next one.
    Next,
}

/// In which form the status is asked for.
#[derive(Debug, PartialEq, Eq)]
enum Form {
    Text,
    /// With the command line for the root element `pacemaker-result`; without one, the root is `crm_mon`.
    Xml(Option<String>),
    /// To a file, or printed.
    Html(Option<PathBuf>),
}

/// Runs it; returns the exit code.
pub(crate) fn run(socket: &Path, arguments: &[String]) -> u8 {
    let (mut once, mut by_node, mut form) = (false, false, Form::Text);
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        let argument = match argument.as_str() {
            "--output-as" | "--output-to" if rest.len() > 0 => {
                format!("{argument}={}", rest.next().map_or("", |it| it))
            }
            _ => argument.clone(),
        };
        match argument.as_str() {
            "--one-shot" => once = true,
            "-h" | "-?" | "--help" | "--help-all" => return code("crm_mon", write_out(HELP).map(|_| Exit::Done)),
            "--version" | "-$" => {
                let text = format!("hearth {}\n", env!("CARGO_PKG_VERSION"));
                return code("crm_mon", write_out(&text).map(|_| Exit::Done));
            }
            "--output-as=text" | "--output-as=console" | "--no-headers" | "--output-to=-" => {}
            "--as-xml" => form = Form::Xml(None),
            "--output-as=xml" => form = Form::Xml(Some(format!("crm_mon {}", arguments.join(" ")))),
            "--output-as=html" => form = Form::Html(None),
            "--as-html" if rest.len() > 0 => form = Form::Html(rest.next().map(PathBuf::from)),
            file if file.starts_with("--as-html=") => form = Form::Html(Some(file["--as-html=".len()..].into())),
            known => match display(known) {
                Some(Display { shows_once, as_xml, value_follows }) => {
                    once |= shows_once;
                    if as_xml {
                        form = Form::Xml(None);
                    }
                    by_node |= known == "--group-by-node" || known.contains('n') && !known.starts_with("--");
                    if value_follows {
                        rest.next();
                    }
                }
                None => {
                    let text = format!("{known} is not supported");
                    let help = "use `crm_mon -1` for text, or `hearth status --json` for machine-readable output";
                    Trouble::new(Exit::Usage, text).help(help).print("crm_mon");
                    return USAGE;
                }
            },
        }
    }
    code("crm_mon", show(socket, once, by_node, &form))
}

fn show(socket: &Path, once: bool, by_node: bool, form: &Form) -> Result<Exit, Trouble> {
    match form {
        Form::Text => {
            let options = StatusOptions { watch: !once, omits_commit: true, ..StatusOptions::default() };
            return status::run(socket, &options, &Look::of_stdout());
        }
        Form::Xml(request) => write_out(&monitor::xml(&status::fetch(socket, PATIENCE)?, by_node, request.as_deref()))?,
        Form::Html(None) => write_out(&web::still(status::fetch(socket, PATIENCE)?))?,
        Form::Html(Some(file)) => {
            let page = web::still(status::fetch(socket, PATIENCE)?);
            std::fs::write(file, page)
                .map_err(|error| Trouble::new(Exit::Error, format!("cannot write {}: {error}", file.display())))?;
            true
        }
    };
    Ok(Exit::Done)
}

/// What a word with options of the display asks for.
#[derive(Debug, Default)]
struct Display {
    shows_once: bool,
    as_xml: bool,
    value_follows: bool,
}

/// None: it asks for something else.
fn display(word: &str) -> Option<Display> {
    if let Some(long) = word.strip_prefix("--") {
        let (name, value) = long.split_once('=').map_or((long, None), |(name, value)| (name, Some(value)));
        let (_, _, takes) = DISPLAY.iter().find(|(_, known, _)| *known == name)?;
        let is_good = value.is_none() || *takes != Value::None;
        return is_good
            .then_some(Display { value_follows: value.is_none() && *takes == Value::Next, ..Display::default() });
    }
    let letters = word.strip_prefix('-').filter(|letters| !letters.is_empty())?;
    let mut found = Display::default();
    for (at, letter) in letters.char_indices() {
        if matches!(letter, '1' | 'X') {
            *if letter == '1' { &mut found.shows_once } else { &mut found.as_xml } = true;
            continue;
        }
        match DISPLAY.iter().find(|(known, _, _)| *known == letter)?.2 {
            Value::None => {}
            Value::Glued => break,
            Value::Next => {
                found.value_follows = letters[at + 1..].is_empty();
                break;
            }
        }
    }
    Some(found)
}

/// Pacemaker's exit code for what came of it; trouble is told under the name by which we were called.
fn code(program: &str, result: Result<Exit, Trouble>) -> u8 {
    match result {
        Ok(_) => 0,
        Err(trouble) => {
            trouble.print(program);
            if trouble.exit == Exit::NoDaemon { DISCONNECTED } else { FAILED }
        }
    }
}
