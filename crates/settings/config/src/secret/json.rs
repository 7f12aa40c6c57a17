//! Masks the secrets in JSON string by string, so that the document keeps its structure whatever the secrets are.

use super::Secrets;
use alloc::format;
use alloc::string::String;
use core::ops::Range;

/// Returns the strings of valid JSON, each with the span of its literal.
pub fn json_strings(json: &str) -> impl Iterator<Item = (Range<usize>, String)> {
    let mut end = 0;
    core::iter::from_fn(move || {
        let start = end + json[end..].find('"')?;
        let mut values = serde_json::Deserializer::from_str(&json[start..]).into_iter::<String>();
        let value = values.next()?.ok()?;
        end = start + values.byte_offset();
        Some((start..end, value))
    })
}

impl Secrets {
    /// Returns valid JSON with a star for each byte of a secret in its strings.
    pub fn mask_json(&self, json: &str) -> String {
        if !self.may_occur_in_own_text() {
            return json.into();
        }

        let (mut masked, mut end, mut previous) = (String::with_capacity(json.len()), 0, String::new());
        for (span, value) in json_strings(json) {
            let separator = json[end..span.start].trim();
            let is_name = json[span.end..].trim_start().starts_with(':');
            let label = if separator == ":" || (separator == "," && !is_name) { &previous[..] } else { "" };

            masked.push_str(&json[end..span.start]);
            match self.mask_value(label, &value) {
                same if same == value => masked.push_str(&json[span.clone()]),
                other => masked.push_str(&serde_json::to_string(&other).unwrap_or_default()),
            }
            (end, previous) = (span.end, value);
        }
        masked + &json[end..]
    }

    /// Masks a string that follows `label`, which is the name of its member or the previous element of its array.
    fn mask_value(&self, label: &str, value: &str) -> String {
        let labelled = ["=", " "].into_iter().filter(|_| !label.is_empty()).find_map(|separator| {
            let text = format!("{label}{separator}{value}");
            Some(String::from(self.mask_labelled(&text).get(text.len() - value.len()..)?))
                .filter(|masked| masked != value)
        });
        // The names of members and states must stay valid, even if a password happens to equal one.
        let is_keyword = value.bytes().all(|byte| byte.is_ascii_lowercase() || b"-_".contains(&byte));
        match labelled {
            Some(masked) => self.mask(&masked),
            None if is_keyword => value.into(),
            None => self.mask(value),
        }
    }
}
