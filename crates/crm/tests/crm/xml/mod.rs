//! Tests that XML means the same as its translation into crm syntax, or else that the translation reports what it
//! omits.

mod constraints;

use hearth_crm::{Level, read, translate};
use hearth_dryrun::Simulation;
use serde_json::Value;

const SITE_XML: &str = include_str!("site.xml");
const SITE_CRM: &str = include_str!("site.crm");

/// Returns the model of a text without its positions.
fn model(text: &str) -> Value {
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

fn cib(resources: &str, other_sections: &str) -> String {
    format!("<cib><configuration><resources>{resources}</resources>{other_sections}</configuration></cib>")
}

fn primitive(id: &str, content: &str) -> String {
    format!("<primitive id='{id}' class='ocf' provider='site' type='x'>{content}</primitive>")
}

fn set(options: &str, members: &str) -> String {
    let references: String = members.split(' ').map(|id| format!("<resource_ref id='{id}'/>")).collect();
    format!("<resource_set id='{}' {options}>{references}</resource_set>", members.replace(' ', "-"))
}

/// Returns the titles of the translation's diagnostics, one on each line.
fn omissions(xml: &str) -> String {
    translate(xml).diagnostics.iter().map(|diagnostic| format!("{}\n", diagnostic.title)).collect()
}

#[test]
fn a_cib_and_its_translation_have_the_same_model() {
    let translation = translate(SITE_XML);
    assert_eq!(translation.diagnostics, []);
    assert_eq!(translation.text, SITE_CRM);
    assert_eq!(model(SITE_XML), model(SITE_CRM));
}

/// Harm: a newer Pacemaker adds something that decides how a resource runs, and the import drops it.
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
            let is_kept = translate(&xml).text.contains("novelty=1");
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

/// Harm: the dependent and the primary are swapped, so stopping a backup job stops the service.
#[test]
fn colocation_sets_keep_their_direction_and_boundaries() {
    let stopped = "<meta_attributes id='m'><nvpair id='n' name='target-role' value='Stopped'/></meta_attributes>";
    let resources = ["a", "b", "c"].map(|id| primitive(id, "")).concat() + &primitive("off", stopped);

    for (sets, running) in [
        (set("", "a off"), "a b c"),
        (set("", "off a"), "b c"),
        (set("ordering='listed'", "a off"), "b c"),
        (set("score='0'", "off a"), "a b c"),
        (set("", "a") + &set("", "off"), "b c"),
        (set("", "a b") + &set("", "c off"), "c"),
        (set("sequential='false'", "off a") + &set("", "b c"), "a b c"),
    ] {
        let constraint = format!("<rsc_colocation id='x' score='INFINITY'>{sets}</rsc_colocation>");
        let xml = cib(&resources, &format!("<constraints>{constraint}</constraints>"));
        let text = translate(&xml).text;
        assert_eq!(model(&xml), model(&text));

        let placement = Simulation::start(&read(&text).0, &["one".to_owned()], None).placement();
        let names: Vec<&str> =
            placement.iter().filter(|(_, nodes)| !nodes.is_empty()).map(|(name, _)| &**name).collect();
        assert_eq!(names.join(" "), running, "{text}");
    }
}

/// Harm: a password changes on its way through the translation.
#[test]
fn values_survive_translation_or_are_reported() {
    let xml = |value: &str| {
        let escaped: String = value.chars().map(|character| format!("&#{};", u32::from(character))).collect();
        let pairs = format!("<nvpair id='p' name='v' value='{escaped}'/><nvpair id='q' name='w' value='1'/>");
        cib(&primitive("a", &format!("<instance_attributes id='i'>{pairs}</instance_attributes>")), "")
    };

    let pieces = ["", " ", "\"", "'", "\\", "#", "=", "\t", "meta", "\u{201c}", "\u{a0}", "&amp;", "$(x)"];
    for value in pieces.iter().flat_map(|a| pieces.iter().flat_map(move |b| pieces.map(|c| format!("{a}{b}{c}")))) {
        let translation = translate(&xml(&value));
        let (model, diagnostics) = read(&translation.text);
        assert!(
            diagnostics.iter().chain(&translation.diagnostics).all(|diagnostic| diagnostic.level == Level::Note),
            "{value}"
        );
        assert_eq!(model.units[0].members[0].params, [("v".into(), value), ("w".into(), "1".into())]);
    }

    for value in ["one\nprimitive b Dummy", "one\r", "a\u{200b}b"] {
        assert!(omissions(&xml(value)).contains("`v` contains a character"), "{value:?}");
        assert_eq!(translate(&xml(value)).text, "primitive a ocf:site:x params w=1\n");
    }
}

/// Harm: a value for one node or one day applies everywhere and always.
#[test]
fn a_rule_is_kept_whole_or_its_set_is_left_out() {
    let xml = |expressions: &str| {
        let pair = |value| format!("<nvpair id='{value}' name='disk' value='{value}'/></instance_attributes>");
        let special = format!("<instance_attributes id='i' score='9'><rule id='r'>{expressions}</rule>{}", pair("sdb"));
        cib(&primitive("a", &format!("<instance_attributes id='j'>{}{special}", pair("sda"))), "")
    };

    let on_oak = "<expression id='e' attribute='#uname' operation='eq' value='oak'/>";
    let expected = "primitive a ocf:site:x params 2: rule #uname eq oak disk=sdb params 1: disk=sda\n";
    assert_eq!(translate(&xml(on_oak)).text, expected);

    let unknown = xml(&format!("{on_oak}<rsc_expression id='f' class='ocf'/>"));
    assert_eq!(translate(&unknown).text, "primitive a ocf:site:x params disk=sda\n");
    assert!(omissions(&unknown).contains("`<rsc_expression>`"));
}

/// Harm: the template's short timeout wins over the one that the resource needs.
#[test]
fn an_operation_replaces_that_of_its_template() {
    let operations =
        |timeout| format!("<operations><op id='{timeout}' name='start' timeout='{timeout}'/></operations>");
    let resources = format!(
        "<template id='t' class='lsb' type='x'>{}</template><primitive id='a' template='t'>{}</primitive>",
        operations("1s"),
        operations("9min")
    );
    let xml = cib(&resources, "<constraints><rsc_location id='l' rsc='t' score='1' node='oak'/></constraints>");
    assert_eq!(model(&xml), model("primitive a lsb:x op start timeout=9min\nlocation l a 1: oak"));
}

#[test]
fn a_clone_keeps_its_options_and_passes_on_other_parameters() {
    let pairs = "<nvpair id='m' name='clone-max' value='3'/><nvpair id='p' name='port' value='80'/>";
    let clone = format!(
        "<master id='c'><instance_attributes id='i'>{pairs}</instance_attributes>{}</master>",
        primitive("a", "")
    );
    assert_eq!(model(&cib(&clone, "")), model("primitive a ocf:site:x params port=80\nms c a meta clone-max=3"));
}

#[test]
fn xml_without_a_crm_equivalent_is_reported() {
    let two = primitive("a", "") + &primitive("b", "");
    let constraint = |text: &str| cib(&two, &format!("<constraints>{text}</constraints>"));
    let scored = set("score='5'", "a b") + &set("", "b");

    for (xml, expected) in [
        (cib(&two, "<acls><acl_role id='viewer'/></acls>"), "`<acl_role id=\"viewer\">`"),
        (cib(&two, "<nodes><node id='1' uname='oak' score='9'/></nodes>"), "`score` of `<node"),
        (cib(&primitive("a", "<meta_attributes id-ref='gone'/>"), ""), "`gone`, which does not exist"),
        (cib(&primitive("a b", ""), ""), "not a valid name"),
        (cib(&format!("<group id='g'>{two}{}</group>", primitive("meta", "")), ""), "keyword"),
        (cib("<primitive id='a' class='docker' type='x'/>", ""), "`docker:x`"),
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
    assert!(omissions(&cib(&primitive("a", ""), &format!("<constraints>{location}</constraints>"))).contains("deeply"));
}

#[test]
fn references_cannot_multiply_a_file_without_bound() {
    let pair = format!("<nvpair id='p' name='v' value='{}'/>", "x".repeat(1 << 20));
    let sets = format!("<utilization id='u'>{pair}</utilization>{}", "<utilization id-ref='u'/>".repeat(10_000));
    assert!(omissions(&cib(&primitive("a", &sets), "")).contains("expand to more than"));
}

#[test]
fn a_large_group_stays_within_the_limit() {
    let members: String = (0..10_000).map(|number| primitive(&format!("r{number}"), "")).collect();
    assert_eq!(omissions(&cib(&format!("<group id='g'>{members}</group>"), "")), "");
}
