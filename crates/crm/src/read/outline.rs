//! Reduces a file to the text that placement and order depend on.

use super::crm::SECTIONS;
use super::{Definition, definitions};
use alloc::string::String;
use alloc::vec::Vec;

/// Definitions that no resource depends on. Some of them hold secrets.
const OMITTED: [&str; 6] = ["alert", "fencing_topology", "role", "user", "acl_target", "acl_group"];

/// The number of words before the first section of a primitive, template or clone.
const HEAD: usize = 3;

/// Returns a text in crm syntax with one definition in each line, and without comments, alerts and parameters. It has the same
/// [`hearth_model::Rules`]. A fence device keeps only its name, its agent and its meta attributes.
pub fn outline(text: &str) -> String {
    let all = definitions(text);
    let is = |it: &Definition, keyword: &str| it.words[0].eq_ignore_ascii_case(keyword);
    let has_agent = |it: &Definition| is(it, "primitive") || is(it, "rsc_template");
    let mut devices: Vec<&str> = Vec::new();
    let mut outline = String::new();
    for definition in all.iter().filter(|it| has_agent(it) && it.words.len() >= HEAD) {
        if definition.words[2].to_ascii_lowercase().starts_with("stonith:") {
            devices.push(&definition.words[1]);
        }
    }
    for definition in all.iter().filter(|it| !OMITTED.iter().any(|keyword| is(it, keyword))) {
        let mut head = definition.words.iter().take(HEAD).skip(1).map(|word| word.trim_start_matches('@'));
        let is_device = (has_agent(definition) || is(definition, "clone")) && head.any(|it| devices.contains(&it));
        let mut section = "params";
        for (index, (word, span)) in definition.words.iter().zip(&definition.spans).enumerate() {
            let begun = SECTIONS.into_iter().find(|name| index >= HEAD && name.eq_ignore_ascii_case(word));
            section = begun.unwrap_or(section);
            let is_kept = if is_device { section == "meta" } else { section != "params" || !has_agent(definition) };
            if index < HEAD || is_kept {
                outline.push_str(if index == 0 { "" } else { " " });
                outline.push_str(&text[span.clone()]);
            }
        }
        // A final backslash would continue the line.
        outline.push_str(if outline.ends_with('\\') { "''\n" } else { "\n" });
    }
    outline
}
