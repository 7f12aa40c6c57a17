//! resources.crm as objects, each with its own lines: what one person changes is put between what others wrote.

use hearth_crm::{Definition, definitions};
use std::collections::BTreeMap;

/// Names an object: `primitive www`, `property`.
pub(super) type Key = String;

/// Definitions that several lines may add to, each with NAME=VALUE.
const SETTINGS: [&str; 3] = ["property", "rsc_defaults", "op_defaults"];

fn is_setting(key: &str) -> bool {
    SETTINGS.iter().any(|word| key.starts_with(word))
}

/// The object that a definition is about. Words of the shell are none.
pub(super) fn key(definition: &Definition) -> Option<Key> {
    let words = &definition.words;
    let kind = words[0].to_ascii_lowercase();
    let is_name =
        |word: &&String| !word.starts_with("$id") && !word.trim_end_matches(':').bytes().all(|it| it.is_ascii_digit());
    let id = match kind.as_str() {
        "node" => words[1..].iter().find(is_name),
        "commit" | "quit" | "exit" | "end" | "bye" | "cd" | "up" | "verify" | "show" => return None,
        word if SETTINGS.contains(&word) => {
            // A named set is another one; that of Pacemaker itself is the usual one.
            let set = words.get(1).filter(|word| word.ends_with(':') && !word.contains("options"));
            return Some(set.map_or_else(|| kind.clone(), |set| format!("{kind} {}", set.trim_end_matches(':'))));
        }
        // Each one is a separate step, and must not replace an earlier one for the same group.
        "modgroup" => return Some(words.join(" ")),
        "fencing_topology" => None,
        _ => words.get(1),
    };
    // One name cannot be a location and a resource at once, whatever it was before.
    let id = id.map(|id| id.trim_end_matches(':'));
    Some(id.map_or(kind.clone(), |id| format!("{kind} {id}")))
}

/// Objects with their words, in file order.
pub(super) fn objects(text: &str) -> Vec<(Key, Vec<String>)> {
    let mut all: Vec<(Key, Vec<String>)> = Vec::new();
    for definition in definitions(text) {
        let Some(key) = key(&definition) else { continue };
        match all.iter_mut().find(|(known, _)| *known == key && is_setting(&key)) {
            Some((_, words)) => words.extend(definition.words.into_iter().skip(1)),
            None => all.push((key, definition.words)),
        }
    }
    all
}

/// The lines of an object.
pub(super) fn lines_of(text: &str, wanted: &str) -> String {
    let ours = definitions(text).into_iter().filter(|definition| key(definition).as_deref() == Some(wanted));
    ours.map(|definition| ended(&text[definition.lines])).collect()
}

fn ended(lines: &str) -> String {
    if lines.is_empty() || lines.ends_with('\n') { lines.to_owned() } else { format!("{lines}\n") }
}

/// The text with other lines for some objects, none for those that go; what is new stands at the end.
pub(super) fn with(text: &str, mut changes: BTreeMap<Key, Option<String>>, order: &[Key]) -> String {
    let (mut result, mut from) = (String::new(), 0);
    let mut told = Vec::new();
    for definition in definitions(text) {
        let Some(key) = key(&definition) else { continue };
        if !changes.contains_key(&key) && !told.contains(&key) {
            continue;
        }
        result.push_str(text.get(from..definition.lines.start).unwrap_or_default());
        from = definition.lines.end.max(from);
        if let Some(lines) = changes.remove(&key).flatten() {
            result.push_str(&lines);
        }
        told.push(key);
    }
    result = ended(&(result + &text[from..]));
    for key in order {
        if let Some(Some(lines)) = changes.remove(key) {
            result.push_str(&lines);
        }
    }
    result
}

/// The old text with what another one names in place of the same; of settings only the values that it names.
pub(super) fn updated(old: &str, new: &str) -> String {
    let before: BTreeMap<Key, Vec<String>> = objects(old).into_iter().collect();
    let (mut changes, mut order) = (BTreeMap::new(), Vec::new());
    for (key, words) in objects(new) {
        let lines = match before.get(&key).filter(|_| is_setting(&key)) {
            Some(known) => settings(known, &words),
            None => lines_of(new, &key),
        };
        order.push(key.clone());
        changes.insert(key, Some(lines));
    }
    with(old, changes, &order)
}

/// The text with that target-role for a resource, group or clone; none: it defines no such one.
pub(super) fn with_role(text: &str, id: &str, role: &str) -> Option<String> {
    const KINDS: [&str; 5] = ["primitive", "group", "clone", "ms", "master"];
    let is_it = |key: &Key| key.split_once(' ').is_some_and(|(kind, name)| KINDS.contains(&kind) && name == id);
    let (key, words) = objects(text).into_iter().find(|(key, _)| is_it(key))?;
    let value = format!("target-role={role}");
    let lines = lines_of(text, &key);
    let lines = match words.iter().find(|word| word.starts_with("target-role=")) {
        Some(known) => {
            let quoted = known.replace('=', "=\"") + "\"";
            lines.replace(&quoted, &value).replace(known.as_str(), &value)
        }
        None => format!("{} \\\n\tmeta {value}\n", lines.trim_end()),
    };
    Some(with(text, BTreeMap::from([(key, Some(lines))]), &[]))
}

/// The objects of these names, and the constraints that name one of them; else the first name that is nobody's.
pub(super) fn naming<'a>(text: &str, ids: &'a [String]) -> Result<Vec<Key>, &'a str> {
    const CONSTRAINTS: [&str; 5] = ["location", "colocation", "collocation", "order", "rsc_ticket"];
    let all = objects(text);
    let name = |key: &Key| key.split_once(' ').map(|(_, name)| name.to_owned());
    if let Some(id) = ids.iter().find(|id| !all.iter().any(|(key, _)| name(key).as_ref() == Some(id))) {
        return Err(id);
    }
    let is_one = |word: &str| ids.iter().any(|id| id == word);
    let names_one = |(key, words): &&(Key, Vec<String>)| {
        let constrains = CONSTRAINTS.iter().any(|kind| key.split(' ').next() == Some(kind));
        let mut parts = words.iter().skip(2).flat_map(|word| word.split([':', '(', ')', '[', ']', '{', '}']));
        name(key).is_some_and(|name| is_one(&name)) || (constrains && parts.any(is_one))
    };
    Ok(all.iter().filter(names_one).map(|(key, _)| key.clone()).collect())
}

/// Joins command-line arguments into a definition. Each value reaches the agent as it was typed, except that quotes around a
/// whole value are crm syntax.
pub(super) fn line_of(words: &[String]) -> String {
    let has_own_quotes = |word: &str| {
        let value = word.split_once('=').map_or("", |(_, value)| value);
        let inner =
            |quote| value.strip_prefix(quote)?.strip_suffix(quote).filter(|inner: &&str| !inner.contains(quote));
        inner('"').or(inner('\'')).is_some()
    };
    let word = |word: &String| if word.contains('=') && !has_own_quotes(word) { quoted(word) } else { word.clone() };
    words.iter().map(word).collect::<Vec<_>>().join(" ")
}

/// Returns a word as crm syntax, with quotes around its value if it needs them.
pub(super) fn quoted(word: &str) -> String {
    let (name, value) = word.split_at(word.find('=').map_or(0, |at| at + 1));
    if !value.is_empty() && !value.contains(|it: char| it.is_whitespace() || "\"'\\".contains(it)) {
        return word.to_owned();
    }
    format!("{name}\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\""))
}

/// One line with the values of both; where both name one, the second counts.
fn settings(old: &[String], new: &[String]) -> String {
    let name = |word: &String| word.split('=').next().unwrap_or_default().replace('_', "-");
    let named: Vec<String> = new.iter().skip(1).map(name).collect();
    let kept = old.iter().filter(|word| !word.contains('=') || !named.contains(&name(word)));
    let added = new.iter().skip(1).filter(|word| word.contains('='));
    kept.chain(added).map(|word| quoted(word)).collect::<Vec<_>>().join(" ") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# ours\nprimitive a Dummy \\\n\tparams x=1\n# the other\nprimitive b Dummy\nproperty x=1 y=2\n";

    /// Harm: an order about what is gone keeps the file from being read.
    #[test]
    fn who_goes_takes_its_constraints_along() {
        let text = format!("{TEXT}order o Mandatory: a:start b\nlocation l b 5: n1\ncolocation c inf: ( a b ) d\n");
        let named = |id: &str| naming(&text, &[id.to_owned()]).map(|keys| keys.join(", ")).map_err(str::to_owned);
        assert_eq!(named("a").unwrap(), "primitive a, order o, colocation c");
        assert_eq!(named("l").unwrap(), "location l");
        assert_eq!(named("x").unwrap_err(), "x");
        let words = ["primitive", "web", "params", "options=-a b", "empty="].map(str::to_owned);
        assert_eq!(line_of(&words), "primitive web params options=\"-a b\" empty=\"\"");
    }

    #[test]
    fn a_typed_value_is_not_changed() {
        let typed = ["primitive", "a=it's'", r#"b=say "x" 'y'"#, r"c=end\", "d=\"one two\""].map(str::to_owned);
        let words = definitions(&line_of(&typed)).remove(0).words;
        assert_eq!((&words[..4], words[4].as_str()), (&typed[..4], "d=one two"));
    }

    #[test]
    fn what_a_file_names_takes_the_place_of_the_same() {
        let text = updated(TEXT, "property y=3 z=\"a b\"\nprimitive a Dummy params x=2\nlocation l a 5: n1");
        let wanted = "# ours\nprimitive a Dummy params x=2\n# the other\nprimitive b Dummy\n\
                      property x=1 y=3 z=\"a b\"\nlocation l a 5: n1\n";
        assert_eq!(text, wanted);
    }

    #[test]
    fn a_role_is_changed_where_it_stands() {
        let stopped = with_role(TEXT, "b", "Stopped").unwrap();
        assert!(stopped.contains("primitive b Dummy \\\n\tmeta target-role=Stopped\nproperty"), "{stopped}");
        let started = with_role(&stopped.replace("=Stopped", "=\"Stopped\""), "b", "Started").unwrap();
        assert_eq!(started, stopped.replace("Stopped", "Started"));
        assert_eq!(with_role(TEXT, "x", "Stopped"), None);
    }

    #[test]
    fn what_goes_leaves_the_rest_as_it_was() {
        let gone = BTreeMap::from([("primitive a".to_owned(), None)]);
        assert_eq!(with(TEXT, gone, &[]), "# ours\n# the other\nprimitive b Dummy\nproperty x=1 y=2\n");
    }
}
