//! Command lines as getopt_long(3) takes them.

/// Whether an option has a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    /// It has none.
    None,
    /// The rest of the word, or the next one.
    Next,
    /// The same, unless that is an option itself.
    Maybe,
}

/// An option: its letters, its names, and whether it has a value. The first name is what it is called here.
pub(crate) type Known = (&'static str, &'static [&'static str], Value);

/// What was given, in its order.
#[derive(Debug, Default)]
pub(crate) struct Given(Vec<(&'static str, Option<String>)>);

impl Given {
    /// Reads a command line.
    ///
    /// # Errors
    /// The word that is not understood, for people.
    pub(crate) fn read(arguments: &[String], known: &[Known]) -> Result<Given, String> {
        let mut given = Given::default();
        let mut rest = arguments.iter().peekable();
        while let Some(word) = rest.next() {
            if let Some(long) = word.strip_prefix("--").filter(|long| !long.is_empty()) {
                let (name, value) = long.split_once('=').map_or((long, None), |(name, value)| (name, Some(value)));
                let found = known.iter().find(|(_, names, _)| names.contains(&name));
                let (_, names, takes) = found.ok_or_else(|| format!("Unknown option --{name}"))?;
                let value = match (value, takes) {
                    (Some(value), _) => Some(value.to_owned()),
                    (None, takes) => next(&mut rest, *takes).map_err(|()| format!("Missing argument for --{name}"))?,
                };
                given.0.push((names[0], value));
                continue;
            }
            let Some(letters) = word.strip_prefix('-').filter(|letters| !letters.is_empty()) else {
                return Err(format!("unexpected argument {word}"));
            };
            for (at, letter) in letters.char_indices() {
                let found = known.iter().find(|(own, _, _)| own.contains(letter));
                let (_, names, takes) = found.ok_or_else(|| format!("Unknown option -{letter}"))?;
                let glued = &letters[at + letter.len_utf8()..];
                if *takes != Value::None && !glued.is_empty() {
                    given.0.push((names[0], Some(glued.to_owned())));
                    break;
                }
                let value = next(&mut rest, *takes).map_err(|()| format!("Missing argument for -{letter}"))?;
                given.0.push((names[0], value));
            }
        }
        Ok(given)
    }

    /// As if it had been given without a value.
    pub(crate) fn add(&mut self, name: &'static str) {
        self.0.push((name, None));
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(known, _)| *known == name)
    }

    /// The last value counts.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.0.iter().rev().find(|(known, _)| *known == name)?.1.as_deref()
    }
}

fn next(rest: &mut std::iter::Peekable<std::slice::Iter<'_, String>>, takes: Value) -> Result<Option<String>, ()> {
    match takes {
        Value::None => Ok(None),
        Value::Next => rest.next().cloned().map(Some).ok_or(()),
        Value::Maybe => Ok(rest.next_if(|word| !word.starts_with('-')).cloned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN: &[Known] = &[
        ("q", &["quiet"], Value::None),
        ("vU", &["update", "attr-value"], Value::Next),
        ("p", &["promotion"], Value::Maybe),
    ];

    #[test]
    fn a_command_line_is_read_as_getopt_reads_it() {
        let read = |text: &str| {
            let words: Vec<String> = text.split(' ').map(str::to_owned).collect();
            Given::read(&words, KNOWN)
        };
        let minus = read("-p -qv -INFINITY").unwrap();
        assert_eq!((minus.value("update"), minus.value("promotion")), (Some("-INFINITY"), None));
        assert!(minus.has("quiet") && minus.has("promotion"));
        assert_eq!(read("-v5 --attr-value=a=b").unwrap().value("update"), Some("a=b"));
        assert_eq!(read("--promotion db -U 1").unwrap().value("promotion"), Some("db"));
        assert_eq!(read("-x").unwrap_err(), "Unknown option -x");
        assert_eq!(read("-v").unwrap_err(), "Missing argument for -v");
        assert_eq!(read("db").unwrap_err(), "unexpected argument db");
    }
}
