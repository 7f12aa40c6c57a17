//! Parses the tokens that several kinds of definitions share: ids, options and roles.

use super::draft::DraftModel;
use super::values::{Setting, parse_role};
use crate::options::OptionContext;
use crate::report::UNSUPPORTED_OPTION_CODE;
use alloc::format;
use alloc::vec::Vec;
use hearth_model::{Name, Role};

/// Returns the id of a definition, or reports that the id is missing.
pub(super) fn parse_id<'w>(
    draft: &mut DraftModel<'_>,
    keyword: &Name,
    args: &'w [Name],
    usage: &str,
) -> Option<&'w Name> {
    let id = args.first().filter(|id| !id.text.is_empty() && !id.text.contains('='));
    if id.is_none() {
        let title = format!("`{}` needs a name", keyword.text);
        draft.report.error("incomplete", &keyword.range, title, usage);
    }
    id
}

/// Returns the NAME=VALUE settings of a section, and reports all other tokens.
pub(super) fn parse_options<'w>(draft: &mut DraftModel<'_>, tokens: &'w [Name]) -> Vec<Setting<'w>> {
    let mut settings = Vec::new();
    let mut tokens = tokens.iter();
    while let Some(token) = tokens.next() {
        match token.text.split_once('=') {
            Some(("$id", _)) => {}
            Some(("$id-ref", _)) => {
                let help = "write the referenced options here, or share them through an rsc_template";
                draft.report.unsupported(UNSUPPORTED_OPTION_CODE, &token.range, "`$id-ref` is not supported", help);
            }
            Some((name @ "description", value)) => {
                Setting { name, value, range: token.range.clone() }
                    .check_support(OptionContext::Resource, &mut draft.report);
            }
            Some((name, value)) if !name.is_empty() => {
                settings.push(Setting { name, value, range: token.range.clone() })
            }
            // Skip the score that ranks this attribute set among the other sets. The `rule` after it is reported next.
            _ if token.text.ends_with(':') && tokens.as_slice().first().is_some_and(|next| next.text == "rule") => {}
            _ if token.text == "rule" => {
                let title = "rules inside a resource are not supported";
                draft.report.unsupported(
                    "rule",
                    &token.range,
                    title,
                    "write one resource for each value, with a location",
                );
                break;
            }
            _ if token.text.starts_with("--") => {
                let title = format!("`{}` is an option of pcs, not crm syntax", token.text);
                let help = "use the configuration that pcs generated: `pcs cluster cib` prints it, and Hearth can \
                    read that output";
                draft.report.error("pcs", &token.range, title, help);
                tokens.next();
            }
            _ if draft.report.count_if_suppressed("no-value") => {}
            _ => {
                let title = format!("`{}` has no value", token.text);
                let help = "write NAME=VALUE without spaces around =, and quote a value that contains spaces";
                draft.report.unsupported("no-value", &token.range, title, help);
            }
        }
    }
    settings
}

pub(super) fn parse_role_or_report(draft: &mut DraftModel<'_>, text: &str, token: &Name) -> Option<Role> {
    let parsed = parse_role(text);
    if parsed.is_none() {
        let title = format!("`{text}` is not a valid role");
        draft.report.error("bad-role", &token.range, title, "roles are Started, Promoted and Unpromoted");
    }
    parsed
}
