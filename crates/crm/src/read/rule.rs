//! crm syntax: rules, in locations and in defaults.

use super::constraint::known_role;
use super::draft::Draft;
use super::values::Setting;
use crate::options::Context;
use crate::report::UNSUPPORTED_OPTION;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_model::Numbers;
use hearth_model::Score;
use hearth_model::{Comparison, Name, Rule, Test, Worth};
use hearth_model::{Field, parse_date_test};

/// The deepest nesting of parentheses.
pub(super) const DEPTH_MAX: usize = 16;

/// Reads `rule [$id=X] [role=ROLE] [SCORE:] TEST { and|or TEST }`, and returns the rule and the words after it.
///
/// The rule ends before the next `rule` and, if `has_options` is true, before the first NAME=VALUE.
pub(super) fn rule<'w>(draft: &mut Draft<'_>, words: &'w [Name], has_options: bool) -> Option<(Rule, &'w [Name])> {
    let (begin, mut words) = words.split_first()?;
    let (mut role, mut worth) = (None, Worth::Score(Score::MUST));
    while let Some((name, value)) = words.first().and_then(|word| word.text.split_once('=')) {
        if name.trim_start_matches('$').eq_ignore_ascii_case("role") {
            role = known_role(draft, value, &words[0]);
        } else if name != "$id" {
            let title = format!("`{name}` is not supported in a rule");
            draft.report.unsupported(UNSUPPORTED_OPTION, &words[0].at, title, "write: rule SCORE: NAME eq VALUE");
        }
        words = &words[1..];
    }
    if let Some(text) = words.first().and_then(|word| word.text.strip_suffix(':')) {
        worth = Score::parse(text).map_or_else(|| Worth::Attribute(text.to_string()), Worth::Score);
        check_attribute(draft, text, &words[0].at);
        words = &words[1..];
    }
    let ends = |next: &Name| next.text.eq_ignore_ascii_case("rule") || (has_options && next.text.contains('='));
    let (rule, rest) = tests(draft, words, begin, 0, &ends)?;
    Some((Rule { role, worth, ..rule }, rest))
}

/// Reads tests up to the word for which `ends` is true. `begin` is the `rule` or `(` before them.
fn tests<'w>(
    draft: &mut Draft<'_>,
    mut words: &'w [Name],
    begin: &Name,
    depth: usize,
    ends: &dyn Fn(&Name) -> bool,
) -> Option<(Rule, &'w [Name])> {
    let (mut tests, mut joint) = (Vec::new(), None::<&Name>);
    loop {
        let (test, used) = match words.first().filter(|word| word.text == "(") {
            Some(_) => nested(draft, words, depth + 1)?,
            None => test(draft, words, begin)?,
        };
        tests.push(test);
        words = &words[used..];
        let Some(next) = words.first().filter(|next| !ends(next)) else { break };
        let is_joint = next.text.eq_ignore_ascii_case("and") || next.text.eq_ignore_ascii_case("or");
        if !is_joint || joint.is_some_and(|joint| !joint.text.eq_ignore_ascii_case(&next.text)) {
            let title = format!("`{}` is not allowed at this point in a rule", next.text);
            let help = "join tests with `and` or with `or`; to mix them, write: A and ( B or C )";
            draft.report.error("bad-rule", &next.at, title, help);
            return None;
        }
        joint = Some(next);
        words = &words[1..];
    }
    let any = joint.is_some_and(|joint| joint.text.eq_ignore_ascii_case("or"));
    Some((Rule { role: None, worth: Worth::Score(Score::default()), any, tests }, words))
}

/// Reads `( TESTS )`, and returns the number of its words.
fn nested(draft: &mut Draft<'_>, words: &[Name], depth: usize) -> Option<(Test, usize)> {
    let open = &words[0];
    if depth > DEPTH_MAX {
        draft.report.error("bad-rule", &open.at, "rules are nested too deeply", "write it as several locations");
        return None;
    }
    let (rule, rest) = tests(draft, &words[1..], open, depth, &|next| next.text == ")")?;
    if rest.is_empty() {
        draft.report.error("brackets", &open.at, "this ( is not closed", "write: A and ( B or C ), with the spaces");
        return None;
    }
    Some((Test::Rule(rule), words.len() - rest.len() + 1))
}

fn test(draft: &mut Draft<'_>, words: &[Name], begin: &Name) -> Option<(Test, usize)> {
    let wrong = |draft: &mut Draft<'_>, at: &Name, title: &str| {
        draft.report.error("bad-rule", &at.at, title, "write: defined NAME, or NAME eq VALUE");
        None
    };
    let is = |word: &Name, keyword: &str| word.text.eq_ignore_ascii_case(keyword);
    match words {
        [] => wrong(draft, begin, "this rule has no test, or ends too early"),
        [date, how, ..] if is(date, "date") => time(draft, words, how),
        [how, name, ..] if is(how, "defined") || is(how, "not_defined") => {
            check_attribute(draft, &name.text, &name.at);
            Some((Test::Defined(name.text.clone(), is(how, "defined")), 2))
        }
        [name, how, value, ..] => {
            let (kind, how_text) = how.text.split_once(':').unwrap_or(("", &how.text));
            let Some(found) = comparison(how_text) else {
                return wrong(
                    draft,
                    how,
                    &format!("`{}` is not a comparison: expected eq, ne, lt, lte, gt or gte", how.text),
                );
            };
            check_attribute(draft, &name.text, &name.at);
            check_value(draft, value);
            let is_equality = matches!(found, Comparison::Equal | Comparison::Other);
            let as_text = kind.eq_ignore_ascii_case("string") || (kind.is_empty() && is_equality);
            let numbers = numbers(draft, kind, how);
            let (attribute, value) = (name.text.clone(), value.text.clone());
            Some((Test::Compare { attribute, how: found, value, as_text, numbers }, 3))
        }
        [last, ..] => wrong(draft, last, "this rule ends too early"),
    }
}

/// Refuses the attribute names whose value Pacemaker computes and Hearth does not.
fn check_attribute(draft: &mut Draft<'_>, name: &str, at: &Range<usize>) {
    Setting { name, value: "", at: at.clone() }.check(Context::Rule, &mut draft.report);
    if name.split('%').skip(1).any(|rest| rest.starts_with(|first: char| first.is_ascii_digit())) {
        let title = format!("`{name}`: submatches of a resource pattern are not supported");
        draft.report.unsupported(UNSUPPORTED_OPTION, at, title, "write one location for each resource");
    }
}

/// Interprets the type before a comparison, as in `version:lt`.
fn numbers(draft: &mut Draft<'_>, kind: &str, how: &Name) -> Numbers {
    match &*kind.to_ascii_lowercase() {
        "integer" => Numbers::Integer,
        "number" => Numbers::Decimal,
        "version" => Numbers::Version,
        "" | "string" => Numbers::Inferred,
        _ => {
            let (title, help) =
                (format!("`{kind}` is not a type of comparison"), "write string, number, integer or version");
            draft.report.unsupported(UNSUPPORTED_OPTION, &how.at, title, help);
            Numbers::Inferred
        }
    }
}

/// Refuses a value that Pacemaker takes from the resource.
fn check_value(draft: &mut Draft<'_>, value: &Name) {
    if matches!(value.text.strip_suffix('}').and_then(|text| text.split_once('{')), Some(("param" | "meta", _))) {
        let title = format!("`{}`: values from a resource's own attributes are not supported in rules", value.text);
        draft.report.unsupported(UNSUPPORTED_OPTION, &value.at, title, "write the value itself");
    }
}

/// `date lt 2030-01-31`, `date in_range start=... end=...`, `date date_spec hours=9-16 weekdays=1-5`
fn time(draft: &mut Draft<'_>, words: &[Name], how: &Name) -> Option<(Test, usize)> {
    no_dates(draft, &words[0].at);
    let is_part = |name: &str| matches!(name, "start" | "end" | "days") || Field::named(name).is_some();
    let pairs = words[2..].iter().map_while(|word| word.text.split_once('=').filter(|(name, _)| is_part(name)));
    let pairs: Vec<(&str, &str)> = pairs.collect();
    // A single moment may stand without its name.
    let bare = words.get(2).filter(|_| pairs.is_empty());
    let named = bare.map(|word| (if how.text.eq_ignore_ascii_case("gt") { "start" } else { "end" }, &*word.text));
    let used = 2 + pairs.len() + usize::from(bare.is_some());
    let Some(when) = parse_date_test(&how.text, pairs.into_iter().chain(named)) else {
        let help = "write: date gt 2030-01-31, date in_range start=... end=..., or date date_spec hours=9-16";
        draft.report.error("bad-rule", &how.at, "this is not a valid date or date range", help);
        return None;
    };
    Some((Test::Date(when), used))
}

/// Refuses a rule on the date: placement never depends on a clock.
fn no_dates(draft: &mut Draft<'_>, at: &Range<usize>) {
    let help = "let cron run `hearth standby` or `hearth takeover`";
    draft.report.unsupported("date", at, "date and time rules are not supported", help);
}

/// `eq`, `ne` and the like.
fn comparison(text: &str) -> Option<Comparison> {
    Some(match text.to_ascii_lowercase().as_str() {
        "eq" => Comparison::Equal,
        "ne" => Comparison::Other,
        "lt" => Comparison::Less,
        "lte" => Comparison::AtMost,
        "gt" => Comparison::More,
        "gte" => Comparison::AtLeast,
        _ => return None,
    })
}
