//! Tests that the reduced copy of resources.crm which the cluster state stores (the outline) has the same rules as the
//! file.

use crate::host;
use hearth_crm::{AgreedGraph, placement_outline, read};
use hearth_model::{CompiledModel, Rules};
use serde_json::Value;

/// Parses a crm text, and returns its rules as JSON without their source positions.
fn parsed_rules_json(text: &str) -> Value {
    without_positions(&Rules::new(read(text).0, 0))
}

fn without_positions(rules: &Rules) -> Value {
    fn strip(value: &mut Value) {
        match value {
            Value::Object(members) => {
                members.remove("at");
                members.values_mut().for_each(strip);
            }
            Value::Array(items) => items.iter_mut().for_each(strip),
            _ => {}
        }
    }
    let mut value = serde_json::to_value(rules).unwrap();
    strip(&mut value);
    value
}

const PASTED_CRM_SESSION: &str = r#"# the shop
[root@a ~]# crm configure primitive db ocf:site:db password=geheim \
    meta note='a b' params x=1 op monitor interval=5s timeout=7s \  # often
    utilization ram=2
rsc_template base ocf:site:web params token=geheim op start timeout=90s
primitive web @base meta dir=c:\ params port=80
primitive "power" stonith:fence_ipmilan passwd=geheim pcmk_host_list="a b" meta target-role=Started
location l web rule 50: #uname eq a
alert mail /bin/true to geheim@example.org
order o Optional: db web
"#;

fn pacemaker_files() -> impl Iterator<Item = String> {
    let cases = include_str!("pacemaker.jsonl").lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    cases.map(|case| case["crm"].as_str().unwrap().to_owned())
}

#[test]
fn stored_crm_text_parses_to_the_same_rules_as_the_file() {
    for text in pacemaker_files().chain([PASTED_CRM_SESSION.to_owned()]) {
        for text in [format!("{text}commit\n"), text] {
            assert_eq!(parsed_rules_json(&placement_outline(&text)), parsed_rules_json(&text), "{text}");
        }
    }
}

/// Harm: the password of a power switch goes over the network, and is stored on every node.
#[test]
fn stored_crm_text_contains_no_passwords() {
    let misplaced =
        "primitive pdu stonith:fence_apc op monitor interval=60 passwd=geheim\nclone all pdu params passwd=geheim\n";
    let text = placement_outline(&format!("{PASTED_CRM_SESSION}{misplaced}"));
    assert!(!text.contains("geheim") && text.contains("stonith:fence_apc"), "{text}");
}

/// Harm: placement or order changes when a node switches from its own files to the model in the cluster state.
#[test]
fn decoding_an_encoded_model_gives_the_same_model() {
    let checked =
        "primitive db ocf:site:db op monitor interval=5s on-fail=stop meta hearth-needs=tcp::127.0.0.1:5432\n";
    let samples = [PASTED_CRM_SESSION.replace("alert ", "# "), checked.to_owned()].map(|text| {
        let parsed = host::parse_crm(&text);
        parsed.config.unwrap_or_else(|| panic!("{:#?}", parsed.diagnostics))
    });
    assert!(!samples[1].model.graph.checks().is_empty() && !samples[1].model.failure_policy.is_empty());

    let configs: Vec<_> = pacemaker_files().filter_map(|text| host::parse_crm(&text).config).chain(samples).collect();
    assert!(configs.len() > 10, "only {} files are valid", configs.len());
    for config in configs {
        let decoded: AgreedGraph = serde_json::from_str(&serde_json::to_string(&config.source).unwrap()).unwrap();
        let (CompiledModel { rules, graph, failure_policy }, text) = (decoded.model(), &config.source.text);
        assert_eq!(decoded.error(), None, "{text}");
        assert_eq!(without_positions(rules), without_positions(&config.model.rules), "{text}");
        assert_eq!((graph, failure_policy), (&config.model.graph, &config.model.failure_policy), "{text}");
    }
}

/// Removes the members that have their default value, so that a new optional field does not change the sample.
fn remove_default_fields(value: &mut Value) {
    match value {
        Value::Object(members) => {
            members.values_mut().for_each(remove_default_fields);
            let is_empty = |member: &Value| {
                member.as_array().is_some_and(Vec::is_empty)
                    || member.as_object().is_some_and(|object| object.is_empty())
            };
            members.retain(|_, member| !member.is_null() && !is_empty(member));
        }
        Value::Array(items) => items.iter_mut().for_each(remove_default_fields),
        _ => {}
    }
}

/// Every node parses the reduced copy of resources.crm in the cluster state, so its grammar is part of the protocol.
/// Never regenerate the sample.
///
/// Harm: after an upgrade, two nodes read different constraints from the same cluster state.
#[test]
fn stored_crm_sample_still_parses_to_the_same_rules() {
    let text = include_str!("stored/outline.crm");
    let errors: Vec<_> =
        read(text).1.into_iter().filter(|diagnostic| diagnostic.level > hearth_crm::Level::Warning).collect();
    assert_eq!(errors, []);
    let mut value = parsed_rules_json(text);
    remove_default_fields(&mut value);
    assert_eq!(value["with_devices"], serde_json::from_str::<Value>(include_str!("stored/outline.json")).unwrap());
}
