//! Parses the metadata of an agent: its actions, their timeouts, its parameters and, for a fence agent, whether a node
//! must be unfenced when it joins.
//!
//! Only the root element is common to all agents. Some print warnings around it, declare a document type, or omit a
//! section. Unreadable metadata are reported, and the agent is then used as if it had none.

use anyhow::{Context, Result, anyhow};
use roxmltree::{Document, Node};
use std::time::Duration;

/// The name of the root XML element of agent metadata.
const ROOT_ELEMENT: &str = "resource-agent";

/// A parameter that an agent declares.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AgentParameter {
    /// The parameter name, as the agent spells it.
    pub name: String,
    /// True if the parameter is mandatory.
    pub required: bool,
    /// The value that applies if the parameter is not given.
    pub default: Option<String>,
    /// The short description; empty if the agent provides none.
    pub description: String,
    /// The older name that this parameter replaces.
    obsoletes: Option<String>,
    /// True if the parameter is deprecated in favour of another one.
    deprecated: bool,
    reloadable: bool,
    unique: bool,
}

/// The parsed metadata of an agent. If a section is missing, it is unknown which actions or parameters the agent has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AgentMetadata {
    description: String,
    parameters: Vec<AgentParameter>,
    actions: Vec<String>,
    /// The major and minor version of the OCF standard that the agent declares; zero if it declares none.
    ocf_version: (u32, u32),
    /// The timeouts that the agent suggests for its actions.
    timeouts: Vec<(String, Duration)>,
    /// True if `on` must be run whenever a node joins, because `off` revokes the node's access instead of cutting its
    /// power.
    needs_unfencing: bool,
    /// True if `on` must be run on the target node itself.
    unfences_on_target: bool,
}

impl AgentMetadata {
    /// Parses the output of an agent, and ignores any text around the root element.
    ///
    /// # Errors
    /// Returns a message for the operator if the output contains no valid metadata.
    pub fn parse(text: &str) -> Result<AgentMetadata> {
        let begin = text.find(&format!("<{ROOT_ELEMENT}")).context("the agent printed no metadata")?;
        let end = format!("</{ROOT_ELEMENT}>");
        let after = text.rfind(&end).context("the agent's metadata have no closing tag")? + end.len();
        let xml = text.get(begin..after).context("the agent's metadata have no opening tag")?;

        let stripped;
        let document = match Document::parse(xml) {
            Ok(document) => document,
            Err(error) => {
                stripped = strip_descriptions(xml);
                Document::parse(&stripped).map_err(|_| anyhow!("the agent's metadata are not valid XML: {error}"))?
            }
        };

        let elements = |tag: &'static str| document.descendants().filter(move |node| node.has_tag_name(tag));
        let mut metadata =
            AgentMetadata { ocf_version: ocf_version(xml).unwrap_or_default(), ..AgentMetadata::default() };
        metadata.description = description(document.root_element());
        for node in elements("parameter") {
            let Some(name) = node.attribute("name") else { continue };
            let content = node.children().find(|child| child.has_tag_name("content"));
            metadata.parameters.push(AgentParameter {
                name: name.to_owned(),
                required: is_attribute_true(node, "required"),
                default: content.and_then(|content| content.attribute("default")).map(str::to_owned),
                description: description(node),
                obsoletes: node.attribute("obsoletes").map(str::to_owned),
                deprecated: is_attribute_true(node, "deprecated"),
                reloadable: is_attribute_true(node, "reloadable"),
                unique: is_attribute_true(node, "unique"),
            });
        }

        for node in elements("action") {
            let Some(name) = node.attribute("name").map(|name| name.trim().to_ascii_lowercase()) else { continue };
            metadata.actions.push(name.clone());
            metadata
                .timeouts
                .extend(node.attribute("timeout").and_then(parse_duration).map(|time| (name.clone(), time)));
            if name == "on" {
                metadata.unfences_on_target = is_attribute_true(node, "on_target");
                metadata.needs_unfencing = is_attribute_true(node, "automatic") || metadata.unfences_on_target;
            }
        }
        Ok(metadata)
    }

    /// Returns the agent's short description; it is empty if the agent has none.
    pub fn description(&self) -> &str {
        &self.description
    }

    /// Returns the parameters that are not deprecated.
    pub fn parameters(&self) -> impl Iterator<Item = &AgentParameter> {
        self.parameters.iter().filter(|parameter| !parameter.deprecated)
    }

    /// Returns true if the agent declares this action, or declares no actions at all.
    pub fn supports_action(&self, action: &str) -> bool {
        self.actions.is_empty() || self.declares_action(action)
    }

    /// Returns true if the metadata list this action.
    pub fn declares_action(&self, action: &str) -> bool {
        self.actions.iter().any(|declared| declared == action)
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
        (self.declares_action(action) && changed.iter().all(is_reloadable)).then_some(action)
    }

    /// Returns true if the action `on` must be run when a node joins.
    pub fn needs_unfencing(&self) -> bool {
        self.needs_unfencing
    }

    /// Returns true if a node must register itself with `on`, and `off` has no meaning until it has done so.
    pub fn uses_registration(&self) -> bool {
        self.needs_unfencing && self.unfences_on_target
    }

    /// Returns the parameter that names the target node, or `None` if the agent declares no such parameter.
    pub fn node_parameter(&self) -> Option<&str> {
        ["plug", "port", "nodename"]
            .into_iter()
            .map(|name| self.declared_spelling(name))
            .find(|name| self.has_parameter(name))
    }

    /// Returns true if the agent has a parameter that selects which node to fence. Agents that have `port_as_ip`
    /// declare `plug` but ignore it, so they do not count.
    pub fn selects_node(&self) -> bool {
        self.node_parameter().is_some() && !self.has_parameter("port_as_ip")
    }

    /// Returns a fence agent's own spelling of a parameter name. `power-timeout` and `power_timeout` are the same
    /// parameter.
    pub fn declared_spelling<'a>(&'a self, name: &'a str) -> &'a str {
        let normalize = |name: &str| name.trim().to_ascii_lowercase().replace('-', "_");
        let matches_name = |declared: &&AgentParameter| normalize(&declared.name) == normalize(name);
        if self.has_parameter(name) {
            name
        } else {
            self.parameters.iter().find(matches_name).map_or(name, |declared| &declared.name)
        }
    }

    /// Returns the longest timeout that the agent suggests for an action, if it suggests any.
    pub fn timeout_for(&self, action: &str) -> Option<Duration> {
        self.timeouts.iter().filter(|(name, _)| name == action).map(|(_, time)| *time).max()
    }

    /// Returns the value of a parameter that is a duration: the one in `params`, or else the agent's default.
    pub fn duration_parameter(&self, name: &str, params: &[(String, String)]) -> Option<Duration> {
        let given = params.iter().find(|(given, _)| self.declared_spelling(given) == name).map(|(_, value)| value);
        parse_duration(
            given.or_else(|| self.parameters.iter().find(|declared| declared.name == name)?.default.as_ref())?,
        )
    }

    /// Returns true if the agent itself waits until the node is off. The fence-agents library does so, and declares
    /// `power_timeout` for it.
    pub fn verifies_power_off(&self) -> bool {
        self.has_parameter("power_timeout")
    }

    /// Returns true if the agent declares a parameter of exactly this name.
    pub(crate) fn has_parameter(&self, name: &str) -> bool {
        self.parameters.iter().any(|declared| declared.name == name)
    }

    /// Returns the name under which the agent accepts a parameter. An obsolete name that the agent no longer declares
    /// maps to its replacement.
    pub fn current_name<'a>(&'a self, name: &'a str) -> &'a str {
        if self.has_parameter(name) {
            return name;
        }
        let newer = self.parameters.iter().find(|declared| declared.obsoletes.as_deref() == Some(name));
        newer.map_or(name, |newer| &newer.name)
    }

    /// Returns a warning for each of `names` that the agent does not declare, and for each required parameter that is
    /// missing.
    pub fn check_parameters(&self, names: &[&str]) -> Vec<String> {
        if self.parameters.is_empty() {
            return Vec::new();
        }

        let names: Vec<&str> = names.iter().map(|name| self.current_name(name)).collect();
        let unknown = names
            .iter()
            .filter(|name| !self.has_parameter(name))
            .map(|name| format!("the agent has no parameter `{name}`"));

        let is_given = |parameter: &AgentParameter| {
            names.iter().any(|name| *name == parameter.name || parameter.obsoletes.as_deref() == Some(name))
        };
        let missing = |parameter: &&AgentParameter| {
            parameter.required && !parameter.deprecated && parameter.default.is_none() && !is_given(parameter)
        };
        let missing = self.parameters.iter().filter(missing);
        unknown
            .chain(missing.map(|parameter| format!("the agent requires the parameter `{}`", parameter.name)))
            .collect()
    }
}

/// Returns the OCF version in the `version` element. Searches the raw text, because the repair of malformed metadata
/// drops that element.
fn ocf_version(text: &str) -> Option<(u32, u32)> {
    let (version, _) = text.split_once("<version>")?.1.split_once('<')?;
    let mut numbers = version.trim().split('.').map(|number| number.parse().ok());
    Some((numbers.next()??, numbers.next().flatten().unwrap_or(0)))
}

/// Returns the short description of an element as one line, or else its long one.
fn description(node: Node<'_, '_>) -> String {
    let child = |tag: &str| node.children().find(|child| child.has_tag_name(tag)).and_then(|child| child.text());
    let texts = [node.attribute("shortdesc"), child("shortdesc"), child("longdesc")];
    texts
        .into_iter()
        .flatten()
        .map(hearth_types::output::to_single_line)
        .find(|text| !text.is_empty())
        .unwrap_or_default()
}

fn is_attribute_true(node: Node<'_, '_>, attribute: &str) -> bool {
    let yes = |value: &str| ["1", "true", "yes", "on"].iter().any(|yes| value.trim().eq_ignore_ascii_case(yes));
    node.attribute(attribute).is_some_and(yes)
}

/// Removes the descriptions from the metadata, because they are the most likely place for an unescaped `&` or `<`.
fn strip_descriptions(text: &str) -> String {
    let begin = ["<parameters", "<actions"].iter().filter_map(|name| text.find(name)).min();
    let mut xml = format!("<{ROOT_ELEMENT}>{}", begin.and_then(|begin| text.get(begin..)).unwrap_or(text));
    for name in ["longdesc", "shortdesc"] {
        let (open, close) = (format!("<{name}"), format!("</{name}>"));
        let mut kept = String::with_capacity(xml.len());
        let mut remaining = xml.as_str();
        while let Some((before, after)) = remaining.split_once(&open) {
            kept.push_str(before);
            // The element may be self-closing: `<longdesc/>`.
            remaining = match (after.find("/>"), after.find('>'), after.find(&close)) {
                (Some(short), Some(end), _) if short + 1 == end => &after[end + 1..],
                (_, _, Some(end)) => &after[end + close.len()..],
                _ => after,
            };
        }
        kept.push_str(remaining);
        xml = kept;
    }

    // Escaping every ampersand is safe, because no action or parameter name contains one.
    xml.replace('&', "&amp;")
}

/// Parses a duration such as `20`, `20s`, `20000ms` or `2m`.
fn parse_duration(text: &str) -> Option<Duration> {
    let text = text.trim();
    let digits = text.find(|character: char| !character.is_ascii_digit()).unwrap_or(text.len());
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
    use super::{AgentMetadata, Duration};

    const SAMPLE_METADATA: &str = "<resource-agent name='fence_x'><parameters>\
         <parameter name='plug' required='1' obsoletes='port'><getopt mixed='-n, --plug=[id]'/><content type='string'/></parameter>\
         </parameters><actions><action name='on' automatic='0'/><action name='off'/></actions></resource-agent>";

    #[test]
    fn text_around_the_metadata_is_ignored() {
        let metadata = AgentMetadata::parse(SAMPLE_METADATA).unwrap();
        assert_eq!(
            (metadata.node_parameter(), metadata.supports_action("off"), metadata.supports_action("reboot")),
            (Some("plug"), true, false)
        );
        let wrapped = [
            format!("WARNING: old library\n<?xml version='1.0' encoding='ISO-8859-1'?>\n{SAMPLE_METADATA}\nbye\n"),
            format!("<!DOCTYPE resource-agent SYSTEM \"ra-api-1.dtd\">{SAMPLE_METADATA}"),
        ];
        for text in wrapped {
            assert_eq!(AgentMetadata::parse(&text).expect(&text), metadata, "{text}");
        }
        for text in ["", "usage: fence_x", "<resource-agent name='x'>", "<resource-agent><a></resource-agent>"] {
            assert!(AgentMetadata::parse(text).is_err(), "{text}");
        }
    }

    /// Harm: an agent that spells its actions in capitals would be unusable, and the metadata of one with `R&D` in a
    /// description would be ignored.
    #[test]
    fn unusual_spelling_and_unescaped_text_are_accepted() {
        let odd = "<resource-agent name='fence_x' shortdesc='R&D <x>'><longdesc lang='en'>if x < 3 && y</longdesc><longdesc/>\
                   <parameters><parameter name='Plug' required='True'><shortdesc>a & b</shortdesc></parameter>\
                   <parameter name='power_timeout'/></parameters><actions><action name=' On ' on_target='YES'/>\
                   <action name='OFF' timeout='20'/></actions></resource-agent>";
        let metadata = AgentMetadata::parse(odd).unwrap();
        assert!(metadata.supports_action("off") && !metadata.supports_action("reboot") && metadata.uses_registration());
        assert_eq!(
            (metadata.node_parameter(), metadata.timeout_for("off")),
            (Some("Plug"), Some(Duration::from_secs(20)))
        );
        assert_eq!(
            (metadata.declared_spelling("power-timeout"), metadata.declared_spelling("ip")),
            ("power_timeout", "ip")
        );
        assert_eq!(metadata.check_parameters(&[]), ["the agent requires the parameter `Plug`"]);
        assert!(AgentMetadata::parse("<resource-agent><actions><action></actions></resource-agent>").is_err());
    }

    #[test]
    fn missing_section_imposes_no_restrictions() {
        let metadata = AgentMetadata::parse("<resource-agent name='x'><longdesc/></resource-agent>").unwrap();
        assert!(metadata.supports_action("reboot") && !metadata.uses_registration());
        assert_eq!(
            (metadata.node_parameter(), metadata.current_name("port"), metadata.check_parameters(&["ip"]).len()),
            (None, "port", 0)
        );
    }

    #[test]
    fn longest_timeout_of_an_action_applies() {
        let text = "<resource-agent><actions><action name='monitor' depth='0' timeout='30s'/><action name='monitor' \
                    depth='10' timeout='1m'/><action name='stop' timeout='20000ms'/><action name='start' timeout='soon'/>\
                    </actions></resource-agent>";
        let metadata = AgentMetadata::parse(text).unwrap();
        let seconds = |action| metadata.timeout_for(action).map(|time: Duration| time.as_secs());
        assert_eq!((seconds("monitor"), seconds("stop"), seconds("start")), (Some(60), Some(20), None));
    }
}
