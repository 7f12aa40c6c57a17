//! Reduces a file to the text that placement and order depend on.

use super::keywords::SECTION_KEYWORDS;
use super::{Definition, split_definitions};
use alloc::string::String;
use alloc::vec::Vec;

/// The keywords of the definitions that do not affect placement or ordering, and are therefore stripped. Some of those
/// definitions hold secrets.
const OMITTED_KEYWORDS: [&str; 6] = ["alert", "fencing_topology", "role", "user", "acl_target", "acl_group"];

/// The number of tokens before the first section of a primitive, template or clone.
const HEADER_TOKEN_COUNT: usize = 3;

/// Returns a text in crm syntax with one definition on each line, and without comments, alerts and parameters. The
/// result has the same [`hearth_model::Rules`] as the input. A fence device keeps only its name, its agent and its meta
/// attributes.
pub fn placement_outline(text: &str) -> String {
    let parsed = split_definitions(text);
    let has_keyword = |definition: &Definition, keyword: &str| definition.tokens[0].eq_ignore_ascii_case(keyword);
    let has_agent =
        |definition: &Definition| has_keyword(definition, "primitive") || has_keyword(definition, "rsc_template");

    let mut devices: Vec<&str> = Vec::new();
    let mut outline = String::new();
    for definition in
        parsed.iter().filter(|definition| has_agent(definition) && definition.tokens.len() >= HEADER_TOKEN_COUNT)
    {
        if definition.tokens[2].to_ascii_lowercase().starts_with("stonith:") {
            devices.push(&definition.tokens[1]);
        }
    }

    for definition in
        parsed.iter().filter(|definition| !OMITTED_KEYWORDS.iter().any(|keyword| has_keyword(definition, keyword)))
    {
        let mut head =
            definition.tokens.iter().take(HEADER_TOKEN_COUNT).skip(1).map(|token| token.trim_start_matches('@'));
        let is_device =
            (has_agent(definition) || has_keyword(definition, "clone")) && head.any(|name| devices.contains(&name));

        let mut section = "params";
        for (index, (token, range)) in definition.tokens.iter().zip(&definition.ranges).enumerate() {
            let new_section = SECTION_KEYWORDS
                .into_iter()
                .find(|name| index >= HEADER_TOKEN_COUNT && name.eq_ignore_ascii_case(token));
            section = new_section.unwrap_or(section);
            let is_kept = if is_device { section == "meta" } else { section != "params" || !has_agent(definition) };
            if index < HEADER_TOKEN_COUNT || is_kept {
                outline.push_str(if index == 0 { "" } else { " " });
                outline.push_str(&text[range.clone()]);
            }
        }

        // A final backslash would continue the line.
        outline.push_str(if outline.ends_with('\\') { "''\n" } else { "\n" });
    }
    outline
}
