//! Writes the examples as a CIB, the way crmsh would. It knows only the syntax that the examples use.

use hearth_crm::split_definitions;
use std::collections::BTreeMap;

/// Returns an element with attributes in the form `name=value`. Of two attributes with the same name the last one counts.
fn xml_element(name: &str, attributes: &[String], content: &str) -> String {
    let attributes: BTreeMap<&str, &str> = attributes.iter().filter_map(|pair| pair.split_once('=')).collect();
    let attributes: String = attributes.iter().map(|(name, value)| format!(" {name}='{value}'")).collect();
    format!("<{name}{attributes}>{content}</{name}>")
}

/// Returns a set of name-value pairs. Of two pairs with the same name only the last one is kept.
fn nvpair_set(name: &str, id: &str, pairs: &[String]) -> String {
    let pairs: Vec<(&str, &str)> = pairs.iter().filter_map(|pair| pair.split_once('=')).collect();
    let kept =
        pairs.iter().enumerate().filter(|(index, pair)| pairs[index + 1..].iter().all(|later| later.0 != pair.0));
    let content: String = kept
        .map(|(index, (key, value))| format!("<nvpair id='{id}-{name}-{index}' name='{key}' value='{value}'/>"))
        .collect();
    format!("<{name} id='{id}-{name}'>{content}</{name}>")
}

/// Returns the sections of a resource or node, such as `params ...` and `op ...`.
fn sections_xml(id: &str, tokens: &[String]) -> String {
    let is_section = |token: &String| ["params", "attributes", "meta", "utilization", "op"].contains(&token.as_str());
    let (mut sets, mut operations) = (String::new(), String::new());
    for (index, section) in tokens.chunk_by(|_, next| !is_section(next)).enumerate() {
        match section[0].as_str() {
            "op" => {
                let (level, mut attributes): (Vec<_>, Vec<_>) =
                    section[2..].iter().cloned().partition(|attribute| attribute.starts_with("OCF_"));
                attributes
                    .splice(0..0, [format!("id={id}-{index}"), format!("name={}", section[1]), "interval=0".into()]);
                operations += &xml_element(
                    "op",
                    &attributes,
                    &nvpair_set("instance_attributes", &format!("{id}-{index}"), &level),
                );
            }
            "meta" => sets += &nvpair_set("meta_attributes", id, section),
            "utilization" => sets += &nvpair_set("utilization", id, section),
            _ => sets += &nvpair_set("instance_attributes", id, section),
        }
    }
    if operations.is_empty() { sets } else { sets + &xml_element("operations", &[], &operations) }
}

fn constraint_xml(tokens: &[String]) -> String {
    let id = &tokens[1];
    let (mut attributes, plain): (Vec<_>, Vec<_>) = tokens[2..].iter().cloned().partition(|token| token.contains('='));
    let plain: Vec<&str> = plain.iter().map(|token| token.trim_end_matches(':')).collect();

    let score = |score: &str| format!("score={}", score.replace("inf", "INFINITY"));
    let (tag, fixed_attributes, content) = match (tokens[0].as_str(), &plain[..]) {
        ("location", [resource, "rule", value, tests @ ..]) => {
            let names = tests.iter().filter(|token| !matches!(**token, "defined" | "or")).enumerate();
            let tests: String = names
                .map(|(index, name)| format!("<expression id='e{index}' attribute='{name}' operation='defined'/>"))
                .collect();
            let rule = xml_element("rule", &["id=r".into(), "boolean-op=or".into(), score(value)], &tests);
            ("rsc_location", vec![format!("rsc={resource}")], rule)
        }
        ("location", [resource, value, node]) => {
            ("rsc_location", vec![format!("rsc={resource}"), score(value), format!("node={node}")], String::new())
        }
        ("colocation", [value, dependent, primary]) => (
            "rsc_colocation",
            vec![score(value), format!("rsc={dependent}"), format!("with-rsc={primary}")],
            String::new(),
        ),
        ("order", [kind, "(", a, b, ")", then]) => {
            attributes.splice(0..0, ["id=s1".into(), "sequential=false".into()]);
            let first = xml_element(
                "resource_set",
                &std::mem::take(&mut attributes),
                &format!("<resource_ref id='{a}'/><resource_ref id='{b}'/>"),
            );
            let sets = format!("{first}<resource_set id='s2'><resource_ref id='{then}'/></resource_set>");
            ("rsc_order", vec![format!("kind={kind}")], sets)
        }
        ("order", [kind @ .., first, then]) => {
            let kind = kind.iter().map(|kind| format!("kind={kind}"));
            ("rsc_order", kind.chain([format!("first={first}"), format!("then={then}")]).collect(), String::new())
        }
        _ => panic!("unknown constraint: {tokens:?}"),
    };
    xml_element(tag, &[vec![format!("id={id}")], fixed_attributes, attributes].concat(), &content)
}

/// Returns the XML form of a configuration in crm syntax.
pub fn to_xml(crm: &str) -> String {
    let mut parts: BTreeMap<&str, String> = BTreeMap::new();
    let mut resources: Vec<(String, String)> = Vec::new();
    for tokens in split_definitions(crm).into_iter().map(|definition| definition.tokens) {
        let id = tokens.get(1).cloned().unwrap_or_default();
        let (part, xml) = match tokens[0].as_str() {
            "primitive" => {
                let agent = match tokens[2].strip_prefix("stonith:") {
                    Some(kind) => format!("class='stonith' type='{kind}'"),
                    None => format!("class='ocf' provider='heartbeat' type='{}'", tokens[2]),
                };
                resources.push((
                    id.clone(),
                    format!("<primitive id='{id}' {agent}>{}</primitive>", sections_xml(&id, &tokens[3..])),
                ));
                continue;
            }
            kind @ ("clone" | "ms") => {
                let (_, inner) =
                    resources.remove(resources.iter().position(|(name, _)| *name == tokens[2]).expect("a primitive"));
                let tag = if kind == "ms" { "master" } else { "clone" };
                resources.push((
                    id.clone(),
                    xml_element(tag, &[format!("id={id}")], &(sections_xml(&id, &tokens[3..]) + &inner)),
                ));
                continue;
            }
            "node" => (
                "nodes",
                xml_element("node", &[format!("id={id}"), format!("uname={id}")], &sections_xml(&id, &tokens[2..])),
            ),
            "property" => ("crm_config", nvpair_set("cluster_property_set", "options", &tokens)),
            "rsc_defaults" => ("rsc_defaults", nvpair_set("meta_attributes", "resources", &tokens)),
            "op_defaults" => ("op_defaults", nvpair_set("meta_attributes", "operations", &tokens)),
            _ => ("constraints", constraint_xml(&tokens)),
        };
        parts.entry(part).or_default().push_str(&xml);
    }

    parts.insert("resources", resources.into_iter().map(|(_, xml)| xml).collect());
    let parts: String = parts.iter().map(|(name, content)| xml_element(name, &[], content)).collect();
    format!("<cib><configuration>{parts}</configuration></cib>")
}
