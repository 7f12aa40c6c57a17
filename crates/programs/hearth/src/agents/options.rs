//! Parses command lines as getopt_long(3) does.

use super::{ToolError, usage_error};

/// Whether an option takes a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueMode {
    /// The option takes no value.
    None,
    /// The value is the rest of the argument, or else the next argument.
    Required,
    /// The value is optional. It is the rest of the argument, or else the next argument unless that argument is itself
    /// an option.
    Optional,
}

/// The definition of an option: its short forms, its long names, and whether it takes a value. The first long name
/// identifies the option in [`ParsedOptions`].
pub(crate) type OptionSpec = (&'static str, &'static [&'static str], ValueMode);

/// The options of a command line with their values, in the order in which they were given.
#[derive(Debug, Default)]
pub(crate) struct ParsedOptions(Vec<(&'static str, Option<String>)>);

impl ParsedOptions {
    /// Parses a command line.
    ///
    /// # Errors
    /// Returns a usage error that names the invalid argument.
    pub(crate) fn parse(arguments: &[String], specs: &[OptionSpec]) -> Result<ParsedOptions, ToolError> {
        let mut options = ParsedOptions::default();
        let mut remaining = arguments.iter().peekable();
        while let Some(argument) = remaining.next() {
            if let Some(long) = argument.strip_prefix("--").filter(|long| !long.is_empty()) {
                let (name, value) = long.split_once('=').map_or((long, None), |(name, value)| (name, Some(value)));
                let spec = specs.iter().find(|(_, names, _)| names.contains(&name));
                let (_, names, mode) = spec.ok_or_else(|| usage_error(format!("Unknown option --{name}")))?;
                let value = match (value, mode) {
                    (Some(value), _) => Some(value.to_owned()),
                    (None, mode) => next_value(&mut remaining, *mode)
                        .map_err(|()| usage_error(format!("Missing argument for --{name}")))?,
                };
                options.0.push((names[0], value));
                continue;
            }

            let Some(short_options) = argument.strip_prefix('-').filter(|short_options| !short_options.is_empty())
            else {
                return Err(usage_error(format!("unexpected argument {argument}")));
            };
            for (index, short) in short_options.char_indices() {
                let spec = specs.iter().find(|(shorts, _, _)| shorts.contains(short));
                let (_, names, mode) = spec.ok_or_else(|| usage_error(format!("Unknown option -{short}")))?;
                let attached = &short_options[index + short.len_utf8()..];

                if *mode != ValueMode::None && !attached.is_empty() {
                    options.0.push((names[0], Some(attached.to_owned())));
                    break;
                }
                let value = next_value(&mut remaining, *mode)
                    .map_err(|()| usage_error(format!("Missing argument for -{short}")))?;
                options.0.push((names[0], value));
            }
        }

        Ok(options)
    }

    /// Adds an option as if it had been given without a value.
    pub(crate) fn add_flag(&mut self, name: &'static str) {
        self.0.push((name, None));
    }

    pub(crate) fn has_option(&self, name: &str) -> bool {
        self.0.iter().any(|(option, _)| *option == name)
    }

    /// Returns the value of an option. If the option is repeated, the last occurrence counts.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.0.iter().rev().find(|(option, _)| *option == name)?.1.as_deref()
    }
}

fn next_value(
    remaining: &mut std::iter::Peekable<std::slice::Iter<'_, String>>,
    mode: ValueMode,
) -> Result<Option<String>, ()> {
    match mode {
        ValueMode::None => Ok(None),
        ValueMode::Required => remaining.next().cloned().map(Some).ok_or(()),
        ValueMode::Optional => Ok(remaining.next_if(|argument| !argument.starts_with('-')).cloned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPECS: &[OptionSpec] = &[
        ("q", &["quiet"], ValueMode::None),
        ("vU", &["update", "attr-value"], ValueMode::Required),
        ("p", &["promotion"], ValueMode::Optional),
    ];

    #[test]
    fn parses_like_getopt_long() {
        let parse = |text: &str| {
            let words: Vec<String> = text.split(' ').map(str::to_owned).collect();
            ParsedOptions::parse(&words, SPECS)
        };

        let negative = parse("-p -qv -INFINITY").unwrap();
        assert_eq!((negative.value("update"), negative.value("promotion")), (Some("-INFINITY"), None));
        assert!(negative.has_option("quiet") && negative.has_option("promotion"));
        assert_eq!(parse("-v5 --attr-value=a=b").unwrap().value("update"), Some("a=b"));
        assert_eq!(parse("--promotion db -U 1").unwrap().value("promotion"), Some("db"));

        assert_eq!(parse("-x").unwrap_err().message, "Unknown option -x");
        assert_eq!(parse("-v").unwrap_err().message, "Missing argument for -v");
        assert_eq!(parse("db").unwrap_err().message, "unexpected argument db");
    }
}
