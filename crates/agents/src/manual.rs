//! What an agent says of itself when it is asked for its metadata: which actions and parameters it knows, how long they take,
//! and of a fence agent whether a machine has to be let in again when it joins.
//!
//! Agents differ in all but that one element: some write warnings around it, name a document type, leave a section out. What
//! cannot be read is told, and the agent is used as one of which nothing is known.

use roxmltree::{Document, Node};
use std::time::Duration;

/// The element that all of it stands in.
const ROOT: &str = "resource-agent";

/// One parameter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parameter {
    /// Its name.
    pub name: String,
    /// True if it must be given.
    pub required: bool,
    /// The value that applies if it is not given.
    pub default: Option<String>,
    /// Its short description; empty if the agent has none.
    pub description: String,
    /// The older name that it stands for.
    obsoletes: Option<String>,
    /// Whether another one stands for it.
    deprecated: bool,
    reloadable: bool,
    unique: bool,
}

/// What is known of an agent. A section that is missing says nothing: neither that something exists nor that it does not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manual {
    description: String,
    parameters: Vec<Parameter>,
    actions: Vec<String>,
    /// The major and minor version of the OCF standard that the agent declares; zero if it declares none.
    ocf_version: (u32, u32),
    /// How long an action may take.
    times: Vec<(String, Duration)>,
    /// A machine is told `on` whenever it joins: what `off` takes away is a right of it, not its power.
    lets_in: bool,
    /// That has to be done on the machine itself.
    on_itself: bool,
}

impl Manual {
    /// Reads what an agent wrote, whatever stands around it.
    ///
    /// # Errors
    /// Why it says nothing, for people.
    pub fn read(text: &str) -> Result<Manual, String> {
        // Letters of two bytes each are read as if they had one.
        let text = text.replace('\0', "");
        let begin = text.find(&format!("<{ROOT}")).ok_or("the agent printed no metadata")?;
        let end = format!("</{ROOT}>");
        let after = text.rfind(&end).ok_or("the agent's metadata have no closing tag")? + end.len();
        let whole = text.get(begin..after).ok_or("the agent's metadata have no opening tag")?;
        let without_words;
        let document = match Document::parse(whole) {
            Ok(document) => document,
            Err(error) => {
                without_words = without_words_for_people(whole);
                Document::parse(&without_words)
                    .map_err(|_| format!("the agent's metadata are not valid XML: {error}"))?
            }
        };
        let named = |tag: &'static str| document.descendants().filter(move |node| node.has_tag_name(tag));
        let mut manual = Manual { ocf_version: ocf_version(whole).unwrap_or_default(), ..Manual::default() };
        manual.description = description(document.root_element());
        for node in named("parameter") {
            let Some(name) = node.attribute("name") else { continue };
            let content = node.children().find(|child| child.has_tag_name("content"));
            manual.parameters.push(Parameter {
                name: name.to_owned(),
                required: says(node, "required"),
                default: content.and_then(|content| content.attribute("default")).map(str::to_owned),
                description: description(node),
                obsoletes: node.attribute("obsoletes").map(str::to_owned),
                deprecated: says(node, "deprecated"),
                reloadable: says(node, "reloadable"),
                unique: says(node, "unique"),
            });
        }
        for node in named("action") {
            let Some(name) = node.attribute("name").map(|name| name.trim().to_ascii_lowercase()) else { continue };
            manual.actions.push(name.clone());
            manual.times.extend(node.attribute("timeout").and_then(time).map(|time| (name.clone(), time)));
            if name == "on" {
                manual.on_itself = says(node, "on_target");
                manual.lets_in = says(node, "automatic") || manual.on_itself;
            }
        }
        Ok(manual)
    }

    /// Returns the agent's short description; it is empty if the agent has none.
    pub fn description(&self) -> &str {
        &self.description
    }

    /// Returns the parameters that are not deprecated.
    pub fn parameters(&self) -> impl Iterator<Item = &Parameter> {
        self.parameters.iter().filter(|parameter| !parameter.deprecated)
    }

    /// Whether it knows that action; also if it names none at all.
    pub fn knows(&self, action: &str) -> bool {
        self.actions.is_empty() || self.declares(action)
    }

    /// Returns true if the metadata list this action.
    pub fn declares(&self, action: &str) -> bool {
        self.actions.iter().any(|known| known == action)
    }

    /// Returns the action that applies the `changed` parameters without a restart, if there is one for all of them.
    ///
    /// Since OCF 1.1 this is `reload-agent`, for parameters that are marked `reloadable`. Before, it is `reload`, for those that
    /// are not marked `unique`. A parameter that the agent does not declare needs a restart.
    pub fn reload_action(&self, changed: &[String]) -> Option<&'static str> {
        let is_legacy = self.ocf_version < (1, 1);
        let action = if is_legacy { "reload" } else { "reload-agent" };
        let is_reloadable = |name: &String| {
            let declared = self.parameters.iter().find(|parameter| parameter.name == *name);
            declared.is_some_and(|parameter| if is_legacy { !parameter.unique } else { parameter.reloadable })
        };
        (self.declares(action) && changed.iter().all(is_reloadable)).then_some(action)
    }

    /// Whether a machine has to be told `on` when it joins.
    pub fn lets_in(&self) -> bool {
        self.lets_in
    }

    /// Whether it has to do that itself, and `off` means nothing before.
    pub fn registers(&self) -> bool {
        self.lets_in && self.on_itself
    }

    /// The parameter that names the machine; none: it knows none, or does not say which it knows.
    pub fn machine(&self) -> Option<&str> {
        ["plug", "port", "nodename"].into_iter().map(|name| self.spelled(name)).find(|name| self.has(name))
    }

    /// Returns true if a parameter chooses among several machines. Agents that have `port_as_ip` declare `plug`, but ignore it.
    pub fn selects_machine(&self) -> bool {
        self.machine().is_some() && !self.has("port_as_ip")
    }

    /// A parameter of a fence agent as that spells it: `power-timeout` and `power_timeout` are one.
    pub fn spelled<'a>(&'a self, name: &'a str) -> &'a str {
        let plain = |name: &str| name.trim().to_ascii_lowercase().replace('-', "_");
        let alike = |known: &&Parameter| plain(&known.name) == plain(name);
        if self.has(name) { name } else { self.parameters.iter().find(alike).map_or(name, |known| &known.name) }
    }

    /// The longest time that it asks for that action; none: it does not say.
    pub fn time_for(&self, action: &str) -> Option<Duration> {
        self.times.iter().filter(|(name, _)| name == action).map(|(_, time)| *time).max()
    }

    /// Returns the value of a parameter that is a duration: the one in `params`, or else the agent's default.
    pub fn duration_of(&self, name: &str, params: &[(String, String)]) -> Option<Duration> {
        let given = params.iter().find(|(given, _)| self.spelled(given) == name).map(|(_, value)| value);
        time(given.or_else(|| self.parameters.iter().find(|known| known.name == name)?.default.as_ref())?)
    }

    /// Whether it waits by itself until the machine is off, as the library of fence-agents does: that has a time for it.
    pub fn looks_itself(&self) -> bool {
        self.has("power_timeout")
    }

    /// Returns true if the agent declares a parameter of exactly this name.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.parameters.iter().any(|known| known.name == name)
    }

    /// What a parameter is called there: an older name that is gone gives way to the one that stands for it.
    pub fn called<'a>(&'a self, name: &'a str) -> &'a str {
        if self.has(name) {
            return name;
        }
        let newer = self.parameters.iter().find(|known| known.obsoletes.as_deref() == Some(name));
        newer.map_or(name, |newer| &newer.name)
    }

    /// What is wrong with these parameters, by what it says: what it does not know, and what it demands.
    pub fn complaints(&self, told: &[&str]) -> Vec<String> {
        if self.parameters.is_empty() {
            return Vec::new();
        }
        let told: Vec<&str> = told.iter().map(|name| self.called(name)).collect();
        let strange =
            told.iter().filter(|name| !self.has(name)).map(|name| format!("the agent has no parameter `{name}`"));
        let given = |parameter: &Parameter| {
            told.iter().any(|name| *name == parameter.name || parameter.obsoletes.as_deref() == Some(name))
        };
        let missing = |parameter: &&Parameter| {
            parameter.required && !parameter.deprecated && parameter.default.is_none() && !given(parameter)
        };
        let missing = self.parameters.iter().filter(missing);
        strange
            .chain(missing.map(|parameter| format!("the agent requires the parameter `{}`", parameter.name)))
            .collect()
    }
}

/// Reads the element `version`. It works on the text, because the repair of malformed meta-data drops that element.
fn ocf_version(text: &str) -> Option<(u32, u32)> {
    let (version, _) = text.split_once("<version>")?.1.split_once('<')?;
    let mut numbers = version.trim().split('.').map(|number| number.parse().ok());
    Some((numbers.next()??, numbers.next().flatten().unwrap_or(0)))
}

/// Returns the short description of an element as one line, or else its long one.
fn description(node: Node<'_, '_>) -> String {
    let child = |tag: &str| node.children().find(|child| child.has_tag_name(tag)).and_then(|child| child.text());
    let texts = [node.attribute("shortdesc"), child("shortdesc"), child("longdesc")];
    texts.into_iter().flatten().map(hearth_types::output::one_line).find(|text| !text.is_empty()).unwrap_or_default()
}

fn says(node: Node<'_, '_>, attribute: &str) -> bool {
    let yes = |value: &str| ["1", "true", "yes", "on"].iter().any(|yes| value.trim().eq_ignore_ascii_case(yes));
    node.attribute(attribute).is_some_and(yes)
}

/// Metadata without what is in them for people alone: there a lone `&` or `<` is written most easily.
fn without_words_for_people(text: &str) -> String {
    let begin = ["<parameters", "<actions"].iter().filter_map(|name| text.find(name)).min();
    let mut rest = format!("<{ROOT}>{}", begin.and_then(|begin| text.get(begin..)).unwrap_or(text));
    for name in ["longdesc", "shortdesc"] {
        let (open, close) = (format!("<{name}"), format!("</{name}>"));
        let mut kept = String::with_capacity(rest.len());
        let mut left = rest.as_str();
        while let Some((before, after)) = left.split_once(&open) {
            kept.push_str(before);
            // One without an end ends itself: `<longdesc/>`.
            left = match (after.find("/>"), after.find('>'), after.find(&close)) {
                (Some(short), Some(end), _) if short + 1 == end => &after[end + 1..],
                (_, _, Some(end)) => &after[end + close.len()..],
                _ => after,
            };
        }
        kept.push_str(left);
        rest = kept;
    }
    // No name that counts here has such a letter in it.
    rest.replace('&', "&amp;")
}

/// `20`, `20s`, `20000ms`, `2m`.
fn time(text: &str) -> Option<Duration> {
    let text = text.trim();
    let digits = text.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(text.len());
    let number: u32 = text.get(..digits)?.parse().ok()?;
    let unit = match text.get(digits..)?.trim() {
        "" | "s" | "sec" => Duration::from_secs(1),
        "ms" | "msec" => Duration::from_millis(1),
        "m" | "min" => Duration::from_secs(60),
        _ => return None,
    };
    Some(unit * number)
}

#[cfg(test)]
mod tests {
    use super::{Duration, Manual};

    const BODY: &str = "<resource-agent name='fence_x'><parameters>\
         <parameter name='plug' required='1' obsoletes='port'><getopt mixed='-n, --plug=[id]'/><content type='string'/></parameter>\
         </parameters><actions><action name='on' automatic='0'/><action name='off'/></actions></resource-agent>";

    #[test]
    fn what_stands_around_the_metadata_is_passed_over() {
        let known = Manual::read(BODY).unwrap();
        assert_eq!((known.machine(), known.knows("off"), known.knows("reboot")), (Some("plug"), true, false));
        let around = [
            format!("WARNING: old library\n<?xml version='1.0' encoding='ISO-8859-1'?>\n{BODY}\nbye\n"),
            format!("<!DOCTYPE resource-agent SYSTEM \"ra-api-1.dtd\">{BODY}"),
            BODY.chars().flat_map(|letter| [letter, '\0']).collect(),
        ];
        for text in around {
            assert_eq!(Manual::read(&text).as_ref(), Ok(&known), "{text}");
        }
        for text in ["", "usage: fence_x", "<resource-agent name='x'>", "<resource-agent><a></resource-agent>"] {
            assert!(Manual::read(text).is_err(), "{text}");
        }
    }

    /// Harm: an agent whose actions are written in capitals was never used, and one with `R&D` in its words not as it says.
    #[test]
    fn odd_spelling_is_understood() {
        let odd = "<resource-agent name='fence_x' shortdesc='R&D <x>'><longdesc lang='en'>if x < 3 && y</longdesc><longdesc/>\
                   <parameters><parameter name='Plug' required='True'><shortdesc>a & b</shortdesc></parameter>\
                   <parameter name='power_timeout'/></parameters><actions><action name=' On ' on_target='YES'/>\
                   <action name='OFF' timeout='20'/></actions></resource-agent>";
        let known = Manual::read(odd).unwrap();
        assert!(known.knows("off") && !known.knows("reboot") && known.registers());
        assert_eq!((known.machine(), known.time_for("off")), (Some("Plug"), Some(Duration::from_secs(20))));
        assert_eq!((known.spelled("power-timeout"), known.spelled("ip")), ("power_timeout", "ip"));
        assert_eq!(known.complaints(&[]), ["the agent requires the parameter `Plug`"]);
        assert!(Manual::read("<resource-agent><actions><action></actions></resource-agent>").is_err());
    }

    #[test]
    fn a_section_that_is_missing_says_nothing() {
        let silent = Manual::read("<resource-agent name='x'><longdesc/></resource-agent>").unwrap();
        assert!(silent.knows("reboot") && !silent.registers());
        assert_eq!((silent.machine(), silent.called("port"), silent.complaints(&["ip"]).len()), (None, "port", 0));
    }

    #[test]
    fn the_longest_time_of_an_action_counts() {
        let text = "<resource-agent><actions><action name='monitor' depth='0' timeout='30s'/><action name='monitor' \
                    depth='10' timeout='1m'/><action name='stop' timeout='20000ms'/><action name='start' timeout='soon'/>\
                    </actions></resource-agent>";
        let known = Manual::read(text).unwrap();
        let seconds = |action| known.time_for(action).map(|time: Duration| time.as_secs());
        assert_eq!((seconds("monitor"), seconds("stop"), seconds("start")), (Some(60), Some(20), None));
    }
}
