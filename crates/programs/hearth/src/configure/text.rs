//! Edits resources.crm object by object, so that a change leaves the lines and comments of all other objects as they
//! are.

use hearth_crm::{Definition, SHELL_COMMANDS, split_definitions};
use std::collections::BTreeMap;

/// The keyword and id that identify an object, such as `primitive www` or `property`.
pub(super) type ObjectKey = String;

/// The definitions that may be spread over several lines, each of which adds NAME=VALUE pairs.
const SETTINGS_KEYWORDS: [&str; 3] = ["property", "rsc_defaults", "op_defaults"];

fn is_setting(key: &str) -> bool {
    SETTINGS_KEYWORDS.iter().any(|token| key.starts_with(token))
}

/// Returns the key of the object that a definition defines, or `None` for a shell command.
pub(super) fn object_key(definition: &Definition) -> Option<ObjectKey> {
    let tokens = &definition.tokens;
    let kind = tokens[0].to_ascii_lowercase();
    let is_name = |token: &&String| {
        !token.starts_with("$id") && !token.trim_end_matches(':').bytes().all(|byte| byte.is_ascii_digit())
    };
    let id = match kind.as_str() {
        "node" => tokens[1..].iter().find(is_name),
        token if SHELL_COMMANDS.contains(&token) => return None,
        token if SETTINGS_KEYWORDS.contains(&token) => {
            // A named set is a separate object. Pacemaker's own sets, such as `cib-bootstrap-options`, count as the
            // unnamed set.
            let set = tokens.get(1).filter(|token| token.ends_with(':') && !token.contains("options"));
            return Some(set.map_or_else(|| kind.clone(), |set| format!("{kind} {}", set.trim_end_matches(':'))));
        }
        // Each `modgroup` is a separate step, and must not replace an earlier one for the same group.
        "modgroup" => return Some(tokens.join(" ")),
        "fencing_topology" => None,
        _ => tokens.get(1),
    };

    let id = id.map(|id| id.trim_end_matches(':'));
    Some(id.map_or(kind.clone(), |id| format!("{kind} {id}")))
}

/// Returns the objects with their tokens, in file order.
pub(super) fn parse_objects(text: &str) -> Vec<(ObjectKey, Vec<String>)> {
    let mut objects: Vec<(ObjectKey, Vec<String>)> = Vec::new();
    for definition in split_definitions(text) {
        let Some(key) = object_key(&definition) else { continue };
        match objects.iter_mut().find(|(existing, _)| *existing == key && is_setting(&key)) {
            Some((_, tokens)) => tokens.extend(definition.tokens.into_iter().skip(1)),
            None => objects.push((key, definition.tokens)),
        }
    }
    objects
}

/// Returns the source lines of an object.
pub(super) fn object_lines(text: &str, wanted_key: &str) -> String {
    let matching =
        split_definitions(text).into_iter().filter(|definition| object_key(definition).as_deref() == Some(wanted_key));
    matching.map(|definition| with_final_newline(&text[definition.lines])).collect()
}

fn with_final_newline(lines: &str) -> String {
    if lines.is_empty() || lines.ends_with('\n') { lines.to_owned() } else { format!("{lines}\n") }
}

/// Returns the text with the lines of some objects replaced. `None` removes an object. New objects are appended in
/// `order`.
pub(super) fn replace_objects(
    text: &str,
    mut changes: BTreeMap<ObjectKey, Option<String>>,
    order: &[ObjectKey],
) -> String {
    let (mut result, mut copied_until) = (String::new(), 0);
    let mut replaced_keys = Vec::new();
    for definition in split_definitions(text) {
        let Some(key) = object_key(&definition) else { continue };
        if !changes.contains_key(&key) && !replaced_keys.contains(&key) {
            continue;
        }

        result.push_str(text.get(copied_until..definition.lines.start).unwrap_or_default());
        copied_until = definition.lines.end.max(copied_until);
        if let Some(lines) = changes.remove(&key).flatten() {
            result.push_str(&lines);
        }
        replaced_keys.push(key);
    }

    result = with_final_newline(&(result + &text[copied_until..]));
    for key in order {
        if let Some(Some(lines)) = changes.remove(key) {
            result.push_str(&lines);
        }
    }
    result
}

/// Returns `old` with the objects of `new` added or replaced. In properties and defaults, only the values that `new`
/// sets are replaced.
pub(super) fn merge_update(old: &str, new: &str) -> String {
    let before: BTreeMap<ObjectKey, Vec<String>> = parse_objects(old).into_iter().collect();
    let (mut changes, mut order) = (BTreeMap::new(), Vec::new());
    for (key, tokens) in parse_objects(new) {
        let lines = match before.get(&key).filter(|_| is_setting(&key)) {
            Some(old_tokens) => merge_settings(old_tokens, &tokens),
            None => object_lines(new, &key),
        };
        order.push(key.clone());
        changes.insert(key, Some(lines));
    }
    replace_objects(old, changes, &order)
}

/// Returns the text with the target-role of a resource, group or clone set to `role`, or `None` if `id` is not defined.
pub(super) fn with_target_role(text: &str, id: &str, role: &str) -> Option<String> {
    const RESOURCE_KEYWORDS: [&str; 5] = ["primitive", "group", "clone", "ms", "master"];
    let is_target = |key: &ObjectKey| {
        key.split_once(' ').is_some_and(|(kind, name)| RESOURCE_KEYWORDS.contains(&kind) && name == id)
    };
    let (key, tokens) = parse_objects(text).into_iter().find(|(key, _)| is_target(key))?;

    let value = format!("target-role={role}");
    let lines = object_lines(text, &key);
    let lines = match tokens.iter().find(|token| token.starts_with("target-role=")) {
        Some(current) => {
            let quoted = current.replace('=', "=\"") + "\"";
            lines.replace(&quoted, &value).replace(current.as_str(), &value)
        }
        None => {
            // Insert before a trailing comment, which would swallow the line continuation.
            let end = split_definitions(&lines).last()?.ranges.last()?.end;
            format!("{} \\\n\tmeta {value}{}", &lines[..end], &lines[end..])
        }
    };
    Some(replace_objects(text, BTreeMap::from([(key, Some(lines))]), &[]))
}

/// Returns the objects with these ids, and the constraints that refer to them. Fails with the first id that is not
/// defined.
pub(super) fn objects_referring_to<'a>(text: &str, ids: &'a [String]) -> Result<Vec<ObjectKey>, &'a str> {
    const CONSTRAINT_KEYWORDS: [&str; 5] = ["location", "colocation", "collocation", "order", "rsc_ticket"];
    let parsed = parse_objects(text);
    let name = |key: &ObjectKey| key.split_once(' ').map(|(_, name)| name.to_owned());
    if let Some(id) = ids.iter().find(|id| !parsed.iter().any(|(key, _)| name(key).as_ref() == Some(id))) {
        return Err(id);
    }

    let is_named = |token: &str| ids.iter().any(|id| id == token);
    let refers_to_named = |(key, tokens): &&(ObjectKey, Vec<String>)| {
        let constrains = CONSTRAINT_KEYWORDS.iter().any(|kind| key.split(' ').next() == Some(kind));
        let mut parts = tokens.iter().skip(2).flat_map(|token| token.split([':', '(', ')', '[', ']', '{', '}']));
        name(key).is_some_and(|name| is_named(&name)) || (constrains && parts.any(is_named))
    };
    Ok(parsed.iter().filter(refers_to_named).map(|(key, _)| key.clone()).collect())
}

/// Joins command-line arguments into a crm definition. Values are quoted so that the agent receives them exactly as
/// typed. The exception is a value that is already enclosed in quotes, and an argument with several words before
/// its first `=`. Both are treated as crm syntax.
pub(super) fn join_arguments(tokens: &[String]) -> String {
    let has_own_quotes = |token: &str| {
        let value = token.split_once('=').map_or("", |(_, value)| value);
        let inner =
            |quote| value.strip_prefix(quote)?.strip_suffix(quote).filter(|inner: &&str| !inner.contains(quote));
        inner('"').or(inner('\'')).is_some()
    };
    let to_token = |token: &String| {
        let is_parameter = token.split_once('=').is_some_and(|(name, _)| !name.contains(char::is_whitespace));
        if is_parameter && !has_own_quotes(token) { quote_value(token) } else { token.clone() }
    };
    tokens.iter().map(to_token).collect::<Vec<_>>().join(" ")
}

/// Returns a token in crm syntax, with quotes around its value if it needs them.
pub(super) fn quote_value(token: &str) -> String {
    let (name, value) = token.split_at(token.find('=').map_or(0, |index| index + 1));
    if !value.is_empty() && !value.contains(|ch: char| ch.is_whitespace() || "\"'\\".contains(ch)) {
        return token.to_owned();
    }
    format!("{name}\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\""))
}

/// Returns one line with the values of both definitions. If both set an option, the value in `new` wins.
fn merge_settings(old: &[String], new: &[String]) -> String {
    let name = |token: &String| token.split('=').next().unwrap_or_default().replace('_', "-");
    let named: Vec<String> = new.iter().skip(1).map(name).collect();
    let kept = old.iter().filter(|token| !token.contains('=') || !named.contains(&name(token)));
    let added = new.iter().skip(1).filter(|token| token.contains('='));
    kept.chain(added).map(|token| quote_value(token)).collect::<Vec<_>>().join(" ") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE_CRM: &str =
        "# ours\nprimitive a Dummy \\\n\tparams x=1\n# the other\nprimitive b Dummy\nproperty x=1 y=2\n";

    /// Guards against a leftover constraint that refers to a removed resource, which would make the file invalid.
    #[test]
    fn removing_an_object_removes_its_constraints() {
        let text =
            format!("{SAMPLE_CRM}order o Mandatory: a:start b\nlocation l b 5: n1\ncolocation c inf: ( a b ) d\n");
        let named =
            |id: &str| objects_referring_to(&text, &[id.to_owned()]).map(|keys| keys.join(", ")).map_err(str::to_owned);
        assert_eq!(named("a").unwrap(), "primitive a, order o, colocation c");
        assert_eq!(named("l").unwrap(), "location l");
        assert_eq!(named("x").unwrap_err(), "x");

        let tokens = ["primitive", "web", "params", "options=-a b", "empty="].map(str::to_owned);
        assert_eq!(join_arguments(&tokens), "primitive web params options=\"-a b\" empty=\"\"");
    }

    #[test]
    fn a_definition_in_one_argument_keeps_its_parameters_apart() {
        let definition = "primitive vip IPaddr2 params ip=10.0.0.52 cidr_netmask=24";
        assert_eq!(join_arguments(&[definition.to_owned()]), definition);
    }

    #[test]
    fn a_typed_value_is_not_changed() {
        let typed = ["primitive", "a=it's'", r#"b=say "x" 'y'"#, r"c=end\", "d=\"one two\""].map(str::to_owned);
        let tokens = split_definitions(&join_arguments(&typed)).remove(0).tokens;
        assert_eq!((&tokens[..4], tokens[4].as_str()), (&typed[..4], "d=one two"));
    }

    #[test]
    fn an_update_replaces_objects_of_the_same_name() {
        let text = merge_update(SAMPLE_CRM, "property y=3 z=\"a b\"\nprimitive a Dummy params x=2\nlocation l a 5: n1");
        let expected = "# ours\nprimitive a Dummy params x=2\n# the other\nprimitive b Dummy\n\
                      property x=1 y=3 z=\"a b\"\nlocation l a 5: n1\n";
        assert_eq!(text, expected);
    }

    #[test]
    fn the_target_role_is_changed_in_place() {
        let stopped = with_target_role(SAMPLE_CRM, "b", "Stopped").unwrap();
        assert!(stopped.contains("primitive b Dummy \\\n\tmeta target-role=Stopped\nproperty"), "{stopped}");
        let started = with_target_role(&stopped.replace("=Stopped", "=\"Stopped\""), "b", "Started").unwrap();
        assert_eq!(started, stopped.replace("Stopped", "Started"));
        assert_eq!(with_target_role(SAMPLE_CRM, "x", "Stopped"), None);
    }

    #[test]
    fn removing_an_object_keeps_the_other_lines() {
        let gone = BTreeMap::from([("primitive a".to_owned(), None)]);
        assert_eq!(
            replace_objects(SAMPLE_CRM, gone, &[]),
            "# ours\n# the other\nprimitive b Dummy\nproperty x=1 y=2\n"
        );
    }

    /// Harm: a resource cannot be stopped because its definition ends with a comment.
    #[test]
    fn the_target_role_is_added_before_a_trailing_comment() {
        let stopped = with_target_role("primitive a Dummy # the shop\n", "a", "Stopped").unwrap();
        assert_eq!(stopped, "primitive a Dummy \\\n\tmeta target-role=Stopped # the shop\n");
        assert_eq!(split_definitions(&stopped)[0].tokens, ["primitive", "a", "Dummy", "meta", "target-role=Stopped"]);
    }
}
