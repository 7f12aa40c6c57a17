//! Tests that XML means the same as its translation into crm syntax, or else that the translation reports what it
//! omits.

mod constraints;

use hearth_crm::{Level, read, translate_xml};
use hearth_forecast::dry_run::Simulation;
use serde_json::Value;

const SITE_XML: &str = include_str!("site.xml");
const SITE_CRM: &str = include_str!("site.crm");

/// Returns the model of a text without its positions.
fn model_without_positions(text: &str) -> Value {
    fn strip_positions(value: &mut Value) {
        match value {
            Value::Object(members) => {
                members.remove("at");
                members.values_mut().for_each(strip_positions);
            }
            Value::Array(items) => items.iter_mut().for_each(strip_positions),
            _ => {}
        }
    }

    let (model, diagnostics) = read(text);
    assert!(diagnostics.iter().all(|diagnostic| diagnostic.level == Level::Note), "{diagnostics:?} in\n{text}");
    let mut value = serde_json::to_value(model).expect("JSON");
    strip_positions(&mut value);
    value
}

fn cib_xml(resources: &str, other_sections: &str) -> String {
    format!("<cib><configuration><resources>{resources}</resources>{other_sections}</configuration></cib>")
}

fn primitive_xml(id: &str, content: &str) -> String {
    format!("<primitive id='{id}' class='ocf' provider='site' type='x'>{content}</primitive>")
}

fn resource_set_xml(options: &str, members: &str) -> String {
    let references: String = members.split(' ').map(|id| format!("<resource_ref id='{id}'/>")).collect();
    format!("<resource_set id='{}' {options}>{references}</resource_set>", members.replace(' ', "-"))
}

/// Returns the titles of the translation's diagnostics, one on each line.
fn omissions(xml: &str) -> String {
    translate_xml(xml).diagnostics.iter().map(|diagnostic| format!("{}\n", diagnostic.title)).collect()
}

#[test]
fn a_cib_and_its_translation_have_the_same_model() {
    let translation = translate_xml(SITE_XML);
    assert_eq!(translation.diagnostics, []);
    assert_eq!(translation.text, SITE_CRM);
    assert_eq!(model_without_positions(SITE_XML), model_without_positions(SITE_CRM));
}

/// Guards against the import silently dropping XML that a newer Pacemaker adds and that affects how a resource runs.
#[test]
fn unknown_xml_content_is_reported_at_every_position() {
    let mut tried = 0;
    for (start, _) in
        SITE_XML.match_indices('<').filter(|(offset, _)| SITE_XML.as_bytes()[offset + 1].is_ascii_lowercase())
    {
        let end = start + SITE_XML[start..].find('>').expect("the tag is closed");
        let name = SITE_XML[start + 1..end].split([' ', '/']).next().expect("a name");
        let is_empty = SITE_XML[..end].ends_with('/');
        let (open, tail) = (&SITE_XML[..end - usize::from(is_empty)], &SITE_XML[end + 1..]);
        let close = if is_empty { format!("</{name}>") } else { String::new() };

        for (addition, expected) in [(" novelty='1'>", "novelty"), ("><novelty/>", "novelty"), (">novelty", "text")] {
            let xml = format!("{open}{addition}{close}{tail}");
            let is_kept = translate_xml(&xml).text.contains("novelty=1");
            assert!(
                is_kept || omissions(&xml).contains(expected),
                "`{addition}` vanished in {}",
                &SITE_XML[start..=end]
            );
            tried += 1;
        }
    }
    assert!(tried > 250, "{tried}");
}

/// Guards against swapping the dependent and the primary of a colocation, in which case stopping a backup job would
/// stop the service.
#[test]
fn colocation_sets_keep_their_direction_and_boundaries() {
    let stopped = "<meta_attributes id='m'><nvpair id='n' name='target-role' value='Stopped'/></meta_attributes>";
    let resources = ["a", "b", "c"].map(|id| primitive_xml(id, "")).concat() + &primitive_xml("off", stopped);

    for (sets, running) in [
        (resource_set_xml("", "a off"), "a b c"),
        (resource_set_xml("", "off a"), "b c"),
        (resource_set_xml("ordering='listed'", "a off"), "b c"),
        (resource_set_xml("score='0'", "off a"), "a b c"),
        (resource_set_xml("", "a") + &resource_set_xml("", "off"), "b c"),
        (resource_set_xml("", "a b") + &resource_set_xml("", "c off"), "c"),
        (resource_set_xml("sequential='false'", "off a") + &resource_set_xml("", "b c"), "a b c"),
    ] {
        let constraint = format!("<rsc_colocation id='x' score='INFINITY'>{sets}</rsc_colocation>");
        let xml = cib_xml(&resources, &format!("<constraints>{constraint}</constraints>"));
        let text = translate_xml(&xml).text;
        assert_eq!(model_without_positions(&xml), model_without_positions(&text));

        let placement = Simulation::start(&read(&text).0, &["one".to_owned()], None).placement();
        let names: Vec<&str> =
            placement.iter().filter(|(_, nodes)| !nodes.is_empty()).map(|(name, _)| &**name).collect();
        assert_eq!(names.join(" "), running, "{text}");
    }
}

/// Guards against a value, such as a password, being altered by the translation.
#[test]
fn values_survive_translation_or_are_reported() {
    let xml = |value: &str| {
        let escaped: String = value.chars().map(|character| format!("&#{};", u32::from(character))).collect();
        let pairs = format!("<nvpair id='p' name='v' value='{escaped}'/><nvpair id='q' name='w' value='1'/>");
        cib_xml(&primitive_xml("a", &format!("<instance_attributes id='i'>{pairs}</instance_attributes>")), "")
    };

    let pieces = ["", " ", "\"", "'", "\\", "#", "=", "\t", "meta", "\u{201c}", "\u{a0}", "&amp;", "$(x)"];
    for value in pieces.iter().flat_map(|a| pieces.iter().flat_map(move |b| pieces.map(|c| format!("{a}{b}{c}")))) {
        let translation = translate_xml(&xml(&value));
        let (model, diagnostics) = read(&translation.text);
        assert!(
            diagnostics.iter().chain(&translation.diagnostics).all(|diagnostic| diagnostic.level == Level::Note),
            "{value}"
        );
        assert_eq!(model.units[0].members[0].params, [("v".into(), value), ("w".into(), "1".into())]);
    }

    for value in ["one\nprimitive b Dummy", "one\r", "a\u{200b}b"] {
        assert!(omissions(&xml(value)).contains("`v` contains a character"), "{value:?}");
        assert_eq!(translate_xml(&xml(value)).text, "primitive a ocf:site:x params w=1\n");
    }
}

/// Guards against a value that is meant for one node or one day applying on all nodes at all times.
#[test]
fn attribute_set_is_omitted_if_its_rule_cannot_be_translated() {
    let xml = |expressions: &str| {
        let pair = |value| format!("<nvpair id='{value}' name='disk' value='{value}'/></instance_attributes>");
        let special = format!("<instance_attributes id='i' score='9'><rule id='r'>{expressions}</rule>{}", pair("sdb"));
        cib_xml(&primitive_xml("a", &format!("<instance_attributes id='j'>{}{special}", pair("sda"))), "")
    };

    let on_oak = "<expression id='e' attribute='#uname' operation='eq' value='oak'/>";
    let expected = "primitive a ocf:site:x params 2: rule #uname eq oak disk=sdb params 1: disk=sda\n";
    assert_eq!(translate_xml(&xml(on_oak)).text, expected);

    let unknown = xml(&format!("{on_oak}<rsc_expression id='f' class='ocf'/>"));
    assert_eq!(translate_xml(&unknown).text, "primitive a ocf:site:x params disk=sda\n");
    assert!(omissions(&unknown).contains("`<rsc_expression>`"));
}

/// Guards against the template's short timeout overriding the longer timeout that the resource needs.
#[test]
fn an_operation_replaces_that_of_its_template() {
    let operations =
        |timeout| format!("<operations><op id='{timeout}' name='start' timeout='{timeout}'/></operations>");
    let resources = format!(
        "<template id='t' class='lsb' type='x'>{}</template><primitive id='a' template='t'>{}</primitive>",
        operations("1s"),
        operations("9min")
    );
    let xml = cib_xml(&resources, "<constraints><rsc_location id='l' rsc='t' score='1' node='oak'/></constraints>");
    assert_eq!(
        model_without_positions(&xml),
        model_without_positions("primitive a lsb:x op start timeout=9min\nlocation l a 1: oak")
    );
}

#[test]
fn a_clone_keeps_its_options_and_passes_on_other_parameters() {
    let pairs = "<nvpair id='m' name='clone-max' value='3'/><nvpair id='p' name='port' value='80'/>";
    let clone = format!(
        "<master id='c'><instance_attributes id='i'>{pairs}</instance_attributes>{}</master>",
        primitive_xml("a", "")
    );
    assert_eq!(
        model_without_positions(&cib_xml(&clone, "")),
        model_without_positions("primitive a ocf:site:x params port=80\nms c a meta clone-max=3")
    );
}

#[test]
fn xml_without_a_crm_equivalent_is_reported() {
    let two = primitive_xml("a", "") + &primitive_xml("b", "");
    let constraint = |text: &str| cib_xml(&two, &format!("<constraints>{text}</constraints>"));
    let scored = resource_set_xml("score='5'", "a b") + &resource_set_xml("", "b");

    for (xml, expected) in [
        (cib_xml(&two, "<acls><acl_role id='viewer'/></acls>"), "`<acl_role id=\"viewer\">`"),
        (cib_xml(&two, "<nodes><node id='1' uname='oak' score='9'/></nodes>"), "`score` of `<node"),
        (cib_xml(&primitive_xml("a", "<meta_attributes id-ref='gone'/>"), ""), "`gone`, which does not exist"),
        (cib_xml(&primitive_xml("a b", ""), ""), "not a valid name"),
        (cib_xml(&format!("<group id='g'>{two}{}</group>", primitive_xml("meta", "")), ""), "keyword"),
        (cib_xml("<primitive id='a' class='docker' type='x'/>", ""), "`docker:x`"),
        (constraint("<rsc_order id='o' first='a' then='b'><lifetime/></rsc_order>"), "`<lifetime>`"),
        (constraint("<rsc_order id='o' first='a'/>"), "no `then`"),
        (constraint(&format!("<rsc_colocation id='c' score='1'>{scored}</rsc_colocation>")), "`score` of"),
    ] {
        assert!(omissions(&xml).contains(expected), "no {expected} in: {}", omissions(&xml));
    }
}

#[test]
fn cyclic_references_terminate() {
    let references = "<rule id-ref='r'/>".repeat(20);
    let location = format!("<rsc_location id='l' rsc='a'><rule id='r' score='1'>{references}</rule></rsc_location>");
    assert!(
        omissions(&cib_xml(&primitive_xml("a", ""), &format!("<constraints>{location}</constraints>")))
            .contains("deeply")
    );
}

#[test]
fn id_ref_expansion_is_bounded() {
    let pair = format!("<nvpair id='p' name='v' value='{}'/>", "x".repeat(1 << 20));
    let sets = format!("<utilization id='u'>{pair}</utilization>{}", "<utilization id-ref='u'/>".repeat(10_000));
    assert!(omissions(&cib_xml(&primitive_xml("a", &sets), "")).contains("expand to more than"));
}

#[test]
fn a_large_group_stays_within_the_expansion_limit() {
    let members: String = (0..10_000).map(|number| primitive_xml(&format!("r{number}"), "")).collect();
    assert_eq!(omissions(&cib_xml(&format!("<group id='g'>{members}</group>"), "")), "");
}
