//! Parses the rules of crm syntax, which appear in location constraints and in defaults.

use super::draft::DraftModel;
use super::tokens::parse_role_or_report;
use super::values::Setting;
use crate::options::OptionContext;
use crate::report::UNSUPPORTED_OPTION_CODE;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_model::{
    Comparison, DateField, Name, NumberFormat, Rule, RuleExpression, RuleScore, Score, parse_date_condition,
};

/// The maximum nesting depth of parentheses.
pub(super) const MAX_RULE_DEPTH: usize = 16;

/// Parses `rule [$id=X] [role=ROLE] [SCORE:] EXPRESSION { and|or EXPRESSION }`, and returns the rule and the remaining
/// tokens.
///
/// The rule ends before the next `rule` and, if `has_options` is true, before the first NAME=VALUE.
pub(super) fn parse_rule<'w>(
    draft: &mut DraftModel<'_>,
    tokens: &'w [Name],
    has_options: bool,
) -> Option<(Rule, &'w [Name])> {
    let (opener, mut tokens) = tokens.split_first()?;
    let (mut role, mut score) = (None, RuleScore::Score(Score::MUST));
    while let Some((name, value)) = tokens.first().and_then(|token| token.text.split_once('=')) {
        if name.trim_start_matches('$').eq_ignore_ascii_case("role") {
            role = parse_role_or_report(draft, value, &tokens[0]);
        } else if name != "$id" {
            let title = format!("`{name}` is not supported in a rule");
            draft.report.unsupported(
                UNSUPPORTED_OPTION_CODE,
                &tokens[0].range,
                title,
                "write: rule SCORE: NAME eq VALUE",
            );
        }
        tokens = &tokens[1..];
    }

    if let Some(text) = tokens.first().and_then(|token| token.text.strip_suffix(':')) {
        score = Score::parse(text).map_or_else(|| RuleScore::Attribute(text.to_string()), RuleScore::Score);
        check_rule_attribute(draft, text, &tokens[0].range);
        tokens = &tokens[1..];
    }

    let is_end = |next: &Name| next.text.eq_ignore_ascii_case("rule") || (has_options && next.text.contains('='));
    let (rule, remaining) = parse_expressions(draft, tokens, opener, 0, &is_end)?;
    Some((Rule { role, score, ..rule }, remaining))
}

/// Parses expressions up to the token for which `is_end` returns true. `opener` is the `rule` or `(` before them.
fn parse_expressions<'w>(
    draft: &mut DraftModel<'_>,
    mut tokens: &'w [Name],
    opener: &Name,
    depth: usize,
    is_end: &dyn Fn(&Name) -> bool,
) -> Option<(Rule, &'w [Name])> {
    let (mut tests, mut connective) = (Vec::new(), None::<&Name>);
    loop {
        let (expression, token_count) = match tokens.first().filter(|token| token.text == "(") {
            Some(_) => parse_nested_rule(draft, tokens, depth + 1)?,
            None => parse_expression(draft, tokens, opener)?,
        };
        tests.push(expression);
        tokens = &tokens[token_count..];

        let Some(next) = tokens.first().filter(|next| !is_end(next)) else { break };
        let is_connective = next.text.eq_ignore_ascii_case("and") || next.text.eq_ignore_ascii_case("or");
        let is_mixed = connective.is_some_and(|previous| !previous.text.eq_ignore_ascii_case(&next.text));
        if !is_connective || is_mixed {
            let title = format!("`{}` is not allowed at this point in a rule", next.text);
            let help = "join tests with `and` or with `or`; to mix them, write: A and ( B or C )";
            draft.report.error("bad-rule", &next.range, title, help);
            return None;
        }
        connective = Some(next);
        tokens = &tokens[1..];
    }

    let any = connective.is_some_and(|connective| connective.text.eq_ignore_ascii_case("or"));
    Some((Rule { role: None, score: RuleScore::Score(Score::default()), any, tests }, tokens))
}

/// Parses `( EXPRESSIONS )`, and returns the result with the number of tokens consumed.
fn parse_nested_rule(draft: &mut DraftModel<'_>, tokens: &[Name], depth: usize) -> Option<(RuleExpression, usize)> {
    let open = &tokens[0];
    if depth > MAX_RULE_DEPTH {
        draft.report.error("bad-rule", &open.range, "rules are nested too deeply", "write it as several locations");
        return None;
    }

    let (rule, remaining) = parse_expressions(draft, &tokens[1..], open, depth, &|next| next.text == ")")?;
    if remaining.is_empty() {
        draft.report.error("brackets", &open.range, "this ( is not closed", "write: A and ( B or C ), with the spaces");
        return None;
    }
    Some((RuleExpression::Rule(rule), tokens.len() - remaining.len() + 1))
}

/// Parses one expression, and returns it with the number of tokens consumed.
fn parse_expression(draft: &mut DraftModel<'_>, tokens: &[Name], opener: &Name) -> Option<(RuleExpression, usize)> {
    let report_bad_rule = |draft: &mut DraftModel<'_>, culprit: &Name, title: &str| {
        draft.report.error("bad-rule", &culprit.range, title, "write: defined NAME, or NAME eq VALUE");
        None
    };
    let is_keyword = |token: &Name, keyword: &str| token.text.eq_ignore_ascii_case(keyword);
    match tokens {
        [] => report_bad_rule(draft, opener, "this rule has no test, or ends too early"),
        [date, operator, ..] if is_keyword(date, "date") => parse_date_expression(draft, tokens, operator),
        [operator, name, ..] if is_keyword(operator, "defined") || is_keyword(operator, "not_defined") => {
            check_rule_attribute(draft, &name.text, &name.range);
            Some((RuleExpression::Defined(name.text.clone(), is_keyword(operator, "defined")), 2))
        }
        [name, operator, value, ..] => {
            let (value_type, operator_name) = operator.text.split_once(':').unwrap_or(("", &operator.text));
            let Some(parsed) = parse_comparison(operator_name) else {
                return report_bad_rule(
                    draft,
                    operator,
                    &format!("`{}` is not a comparison: expected eq, ne, lt, lte, gt or gte", operator.text),
                );
            };

            check_rule_attribute(draft, &name.text, &name.range);
            check_rule_value(draft, value);

            let is_equality = matches!(parsed, Comparison::Equal | Comparison::NotEqual);
            let as_text = value_type.eq_ignore_ascii_case("string") || (value_type.is_empty() && is_equality);
            let numbers = parse_number_format(draft, value_type, operator);
            let (attribute, value) = (name.text.clone(), value.text.clone());
            Some((RuleExpression::Compare { attribute, comparison: parsed, value, as_text, numbers }, 3))
        }
        [last, ..] => report_bad_rule(draft, last, "this rule ends too early"),
    }
}

/// Refuses the attribute names whose value Pacemaker computes and Hearth does not.
fn check_rule_attribute(draft: &mut DraftModel<'_>, name: &str, range: &Range<usize>) {
    Setting { name, value: "", range: range.clone() }.check_support(OptionContext::Rule, &mut draft.report);
    if name.split('%').skip(1).any(|remaining| remaining.starts_with(|first: char| first.is_ascii_digit())) {
        let title = format!("`{name}`: submatches of a resource pattern are not supported");
        draft.report.unsupported(UNSUPPORTED_OPTION_CODE, range, title, "write one location for each resource");
    }
}

/// Interprets the type before a comparison, as in `version:lt`.
fn parse_number_format(draft: &mut DraftModel<'_>, value_type: &str, operator: &Name) -> NumberFormat {
    match &*value_type.to_ascii_lowercase() {
        "integer" => NumberFormat::Integer,
        "number" => NumberFormat::Decimal,
        "version" => NumberFormat::Version,
        "" | "string" => NumberFormat::Inferred,
        _ => {
            let (title, help) =
                (format!("`{value_type}` is not a type of comparison"), "write string, number, integer or version");
            draft.report.unsupported(UNSUPPORTED_OPTION_CODE, &operator.range, title, help);
            NumberFormat::Inferred
        }
    }
}

/// Reports a comparison value of the form `param{...}` or `meta{...}` as unsupported. Pacemaker reads such a value from
/// the resource's own attributes.
fn check_rule_value(draft: &mut DraftModel<'_>, value: &Name) {
    let source = value.text.strip_suffix('}').and_then(|text| text.split_once('{'));
    if matches!(source, Some(("param" | "meta", _))) {
        let title = format!("`{}`: values from a resource's own attributes are not supported in rules", value.text);
        draft.report.unsupported(UNSUPPORTED_OPTION_CODE, &value.range, title, "write the value itself");
    }
}

/// Parses `date lt 2030-01-31`, `date in_range start=... end=...` or `date date_spec hours=9-16 weekdays=1-5`, and
/// reports the expression as unsupported.
fn parse_date_expression(
    draft: &mut DraftModel<'_>,
    tokens: &[Name],
    operator: &Name,
) -> Option<(RuleExpression, usize)> {
    refuse_date_rule(draft, &tokens[0].range);
    let is_date_field = |name: &str| matches!(name, "start" | "end" | "days") || DateField::from_name(name).is_some();
    let pairs =
        tokens[2..].iter().map_while(|token| token.text.split_once('=').filter(|(name, _)| is_date_field(name)));
    let pairs: Vec<(&str, &str)> = pairs.collect();

    // A single date may be written without `start=` or `end=`.
    let bare = tokens.get(2).filter(|_| pairs.is_empty());
    let named =
        bare.map(|token| (if operator.text.eq_ignore_ascii_case("gt") { "start" } else { "end" }, &*token.text));
    let token_count = 2 + pairs.len() + usize::from(bare.is_some());

    let Some(date_test) = parse_date_condition(&operator.text, pairs.into_iter().chain(named)) else {
        let help = "write: date gt 2030-01-31, date in_range start=... end=..., or date date_spec hours=9-16";
        draft.report.error("bad-rule", &operator.range, "this is not a valid date or date range", help);
        return None;
    };
    Some((RuleExpression::Date(date_test), token_count))
}

/// Refuses a date rule, because placement never depends on a clock.
fn refuse_date_rule(draft: &mut DraftModel<'_>, range: &Range<usize>) {
    let help = "let cron run `hearth move`";
    draft.report.unsupported("date", range, "date and time rules are not supported", help);
}

/// Parses a comparison operator such as `eq` or `ne`.
fn parse_comparison(text: &str) -> Option<Comparison> {
    Some(match text.to_ascii_lowercase().as_str() {
        "eq" => Comparison::Equal,
        "ne" => Comparison::NotEqual,
        "lt" => Comparison::Less,
        "lte" => Comparison::AtMost,
        "gt" => Comparison::Greater,
        "gte" => Comparison::AtLeast,
        _ => return None,
    })
}
