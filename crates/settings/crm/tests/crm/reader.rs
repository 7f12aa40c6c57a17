//! Tests the parser on typed, exported and pasted configurations: what it accepts, and how and where it reports errors.

use hearth_crm::{Level, LineIndex, fill_in_assumptions, read};
use hearth_forecast::dry_run::Simulation;
use hearth_model::{Constraint, ConstraintMembers, Role};
use hearth_scheduler::score::ScoringEngine;

/// Returns every diagnostic that is more severe than a note, as `LINE:COLUMN title`.
fn serious_diagnostics(text: &str) -> Vec<String> {
    let line_index = LineIndex::new(text);
    let (_, diagnostics) = read(text);
    let serious = diagnostics.into_iter().filter(|diagnostic| diagnostic.level != Level::Note);
    serious
        .map(|diagnostic| {
            let (line, column) = line_index.line_and_column(diagnostic.range().start);
            assert!(!diagnostic.advice().is_empty(), "no remedy: {}", diagnostic.title);
            format!("{line}:{column} {}", diagnostic.title)
        })
        .collect()
}

fn placement_text(text: &str) -> String {
    let (mut model, _) = read(text);
    let assumptions = fill_in_assumptions(&mut model, text);
    let simulation = Simulation::start(&model, &assumptions.nodes, None);
    let lines = simulation.placement().into_iter().map(|(name, nodes)| {
        let nodes: Vec<String> = nodes.iter().map(|(node, role)| format!("{node} {role}")).collect();
        format!("{name}: {}", nodes.join(", "))
    });
    lines.collect::<Vec<_>>().join("\n")
}

const SHOP_CRM: &str = r#"node 1: alpha attributes standby=off
node $id="2" beta
primitive db ocf:linbit:drbd params drbd_resource=db \
    op monitor interval=15 role=Master op monitor interval=30 role=Slave
primitive fs Filesystem params device="/dev/drbd0" directory="/srv/a b" fstype=ext4 \
    op monitor interval=20s timeout=40s
primitive vip IPaddr2 params ip=192.0.2.9 meta migration-threshold=2
primitive shop systemd:shop op monitor interval=10s
group g fs vip shop meta target-role=Started
ms m db meta master-max=1 clone-max=2 notify=true
location prefer g 50: beta
colocation with inf: g m:Master
order first inf: m:promote g:start
property $id="cib-bootstrap-options" dc-version="2.1" stonith-enabled=false no-quorum-policy=ignore
rsc_defaults rsc-options: resource-stickiness=100
"#;

const SHOP_XML: &str = r#"<cib><configuration>
<crm_config><cluster_property_set id="o"><nvpair id="a" name="stonith-enabled" value="false"/></cluster_property_set></crm_config>
<nodes><node id="1" uname="alpha"/><node id="2" uname="beta"/></nodes>
<resources><group id="g">
  <primitive id="fs" class="ocf" provider="heartbeat" type="Filesystem"/>
  <primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2"/>
  <primitive id="shop" class="systemd" type="shop"/></group>
 <master id="m"><meta_attributes id="b"><nvpair id="c" name="clone-max" value="2"/></meta_attributes>
  <primitive id="db" class="ocf" provider="linbit" type="drbd"/></master></resources>
<constraints><rsc_location id="prefer" rsc="g" score="50" node="beta"/>
 <rsc_colocation id="with" score="INFINITY" rsc="g" with-rsc="m" with-rsc-role="Master"/>
 <rsc_order id="first" first="m" first-action="promote" then="g" then-action="start"/></constraints>
<rsc_defaults><meta_attributes id="d"><nvpair id="e" name="resource-stickiness" value="100"/></meta_attributes></rsc_defaults>
</configuration><status/></cib>"#;

#[test]
fn crm_syntax_and_xml_give_the_same_placement() {
    let expected = "db: alpha Unpromoted, beta Promoted\nfs: beta Started\nshop: beta Started\nvip: beta Started";
    assert_eq!(placement_text(SHOP_CRM), expected);
    assert_eq!(placement_text(SHOP_XML), expected);
    assert_eq!(serious_diagnostics(SHOP_CRM), [""; 0]);

    let fs = read(SHOP_CRM)
        .0
        .primitives()
        .find(|(_, member)| member.id.text == "fs")
        .map(|(_, member)| member.params.clone());
    assert_eq!(fs.expect("the primitive fs exists")[1], ("directory".to_owned(), "/srv/a b".to_owned()));
}

/// Covers comments after backslashes, blank lines and comments inside a definition, a stray backslash, and shell
/// commands.
#[test]
fn pasted_text_is_accepted() {
    let text = "node db01 \\\n## standby: no resources there\n    attributes standby=\"off\"\n\nnode db02\n\
        primitive ip IPaddr2 \\  # the service address\n    params ip=192.0.2.1 \\\n\n    nic=eth0 \\\n\
        primitive web apache \\\nproperty stonith-enabled=false\nproperty no-quorum-policy=ignore\ncommit\nexit\n\
        crm configure primitive mail postfix\ncrm(live)configure# group all ip web mail\n";
    assert_eq!(serious_diagnostics(text), [""; 0]);

    let (model, _) = read(text);
    let units: Vec<&str> = model.units.iter().map(|unit| &*unit.id().text).collect();
    assert_eq!((units, model.nodes.len()), (vec!["all"], 2));
    assert_eq!(model.units[0].members[0].params.len(), 2);
}

#[test]
fn modgroup_commands_apply_in_order() {
    let text = "primitive a Dummy\nprimitive b Dummy\nprimitive c Dummy\nprimitive d Dummy\ngroup g a b\ncommit\n\
        modgroup g add c\nmodgroup g add d before b\nmodgroup g remove a\n";
    let (model, _) = read(text);

    let names: Vec<Vec<&str>> =
        model.units.iter().map(|unit| unit.members.iter().map(|member| &*member.id.text).collect()).collect();
    assert_eq!(names, [vec!["a"], vec!["d", "b", "c"]]);
}

#[test]
fn a_set_ends_at_a_role_change_or_a_bracket() {
    let text = "primitive a Dummy\nprimitive b Dummy\nprimitive c Dummy\nprimitive d Dummy\nms m d\n\
        colocation one inf: a b m:Master\ncolocation two inf: ( a b ) [ c m sequential=true ]\n";
    assert_eq!(serious_diagnostics(text), [""; 0]);

    let (model, _) = read(text);
    type ResourceSetShape = (usize, Option<Role>, bool, bool);
    let shapes: Vec<Vec<ResourceSetShape>> = model
        .constraints
        .iter()
        .map(|constraint| match constraint {
            Constraint::Colocation(colocation) => match &colocation.parts {
                ConstraintMembers::Sets(sets) => {
                    sets.iter().map(|set| (set.members.len(), set.qualifier, set.sequential, set.require_all)).collect()
                }
                ConstraintMembers::Pair(..) => Vec::new(),
            },
            _ => Vec::new(),
        })
        .collect();

    let first = vec![(2, None, true, true), (1, Some(Role::Promoted), true, true)];
    assert_eq!(shapes, [first, vec![(2, None, false, true), (2, None, true, false)]]);
}

#[test]
fn a_tag_expands_to_its_resources() {
    let text = "node n1\nnode n2\nprimitive a Dummy\nprimitive b Dummy\nprimitive c Dummy\ntag both: a b\n\
        location l both 100: n2\ncolocation k inf: c both\n";
    assert_eq!(serious_diagnostics(text), [""; 0]);
    assert_eq!(placement_text(text), "a: n2 Started\nb: n2 Started\nc: n2 Started");
}

#[test]
fn patterns_are_posix_extended_regular_expressions() {
    for (pattern, matching) in [
        ("web", "web-1 web-2 my-web"),
        ("^web-[0-9]+$", "web-1 web-2"),
        ("^(db|my).*", "db my-web"),
        ("b.1$", "web-1"),
        ("x?db", "db"),
        ("^[^w]", "db my-web"),
        ("^[[:alpha:]]{2}$", "db"),
        (r"\<web$", "my-web"),
        (r"^\w+$", "db"),
        (r"^\d", "db"),
        (r"^[\d]", "db"),
        ("[]&&-]2", "web-2"),
    ] {
        let names = ["web-1", "web-2", "my-web", "db"];
        let mut text: String = names.iter().map(|name| format!("primitive {name} Dummy\n")).collect();
        text += &format!("location l /{pattern}/ 100: n1\n");

        let (model, diagnostics) = read(&text);
        let Constraint::Location(location) = &model.constraints[0] else { panic!("{diagnostics:?}") };
        let mut found: Vec<&str> = location.resources.iter().map(|name| &*name.text).collect();
        let mut expected: Vec<&str> = matching.split(' ').collect();
        found.sort_unstable();
        expected.sort_unstable();
        assert_eq!(found, expected, "{pattern}");
    }
}

#[test]
fn invalid_and_oversized_patterns_are_refused() {
    for pattern in ["(web", "[web", "*web", r"(a)\1", "[[.a.]]", "((a{999}){999}){999}"] {
        let (_, diagnostics) = read(&format!("primitive web Dummy\nlocation l /{pattern}/ 100: n1\n"));
        assert!(format!("{diagnostics:?}").contains("bad-pattern"), "{pattern}: {diagnostics:?}");
    }
}

/// A single run reports every error, each at its own position.
#[test]
fn all_errors_are_reported_with_their_positions() {
    let text = "primitive www apache op monitor interval=10s timout=30s\nprimitive db mysql meta target-role=Strated\n\
        primitive www Dummy\ngroup g www wwv\ncolocation c www db\nlocation l dbb 100: n1\nlocation m db n1\n\
        order o Mandatry: www db\nprimitve x Dummy\nprimitive y Dummy --group HA\nprimitive z Dummy params a=\"open\n\
        rsc_ticket t T: db\nlocation d db rule -inf: date gt 2026-01-01\ncolocation k inf: ( www db\nproperty stonith-enabld=true\n";

    let expected = [
        "1:46 unknown option `timout`; did you mean `timeout`?",
        "2:25 `target-role=Strated` is invalid: expected Started, Stopped, Promoted or Unpromoted",
        "3:11 `www` is already defined on line 1",
        "4:13 unknown resource `wwv`; did you mean `www`?",
        "5:14 a score is missing",
        "6:12 unknown resource `dbb`; did you mean `db`?",
        "7:15 a score is missing before `n1`",
        "8:9 `Mandatry` is not a valid kind of order",
        "9:1 unknown crm keyword `primitve`; did you mean `primitive`?",
        "10:19 `--group` is an option of pcs, not crm syntax",
        "11:26 this quote is not closed: \"",
        "12:1 tickets are not supported: Hearth manages one cluster, not several sites",
        "13:26 date and time rules are not supported",
        "14:19 this ( is not closed",
        "15:10 there is no property `stonith-enabld`; did you mean `stonith-enabled`?",
    ];
    assert_eq!(serious_diagnostics(text), expected);

    let xml = "<cib><configuration><resources><primitive id=\"a\" class=\"ocf\" provider=\"heartbeat\" type=\"Dummy\"/>\
        </resources><constraints><rsc_location id=\"l\" rsc=\"a\"><rule id=\"r\" score=\"5\">\n<date_expression id=\"d\" \
        operation=\"gt\" start=\"2026-01-01\"/></rule></rsc_location></constraints></configuration></cib>";
    assert_eq!(serious_diagnostics(xml), ["2:1 date and time rules are not supported"]);
}

#[test]
fn a_cycle_is_reported_with_its_constraints() {
    let text = "primitive a Dummy\nprimitive b Dummy\nprimitive c Dummy\norder one Mandatory: a b\n\
        order two Mandatory: b c\norder three Mandatory: c a\ncolocation x inf: a b\ncolocation y inf: b a\n";
    let expected =
        ["6:7 these orders wait for each other: one, two, three", "8:12 these colocations follow each other: y, x"];
    assert_eq!(serious_diagnostics(text), expected);
}

/// A file may end anywhere and contain any character. The parser must still return, and every range must lie on
/// character boundaries.
#[test]
fn truncated_and_corrupted_files_do_not_panic() {
    for source in [SHOP_CRM, SHOP_XML] {
        for end in 0..source.len() {
            for text in [source[..end].to_owned(), format!("{}\u{fffd}\u{e9}\0{}", &source[..end], &source[end..])] {
                let (model, diagnostics) = read(&text);
                for diagnostic in diagnostics {
                    assert!(text.get(diagnostic.range()).is_some(), "{diagnostic:?} in {text}");
                }

                let mut engine = ScoringEngine::new(&model, vec!["alpha".to_owned(), "beta".to_owned()]);
                (0..2).for_each(|node| engine.set_online(node));
                assert_eq!(engine.place().len(), model.units.len());
            }
        }
    }
}

/// Each resource is colocated with both resources of the previous layer, so there are far too many paths to enumerate.
#[test]
fn placement_terminates_despite_exponentially_many_colocation_paths() {
    let mut text: String = (0..80).map(|index| format!("primitive r{index} Dummy\n")).collect();
    for index in 2..80 {
        let previous_layer = index / 2 * 2 - 2;
        text += &format!(
            "colocation a{index} 600000: r{index} r{previous_layer}\ncolocation b{index} 600000: r{index} r{}\n",
            previous_layer + 1
        );
    }
    assert!(placement_text(&text).starts_with("r0: node"));
}

/// A bundle gets one diagnostic, which also covers its primitive and the constraints on both. The rest of the file is
/// still read.
#[test]
fn a_bundle_is_refused_and_the_rest_is_checked() {
    let crm = "primitive web apache\nprimitive ip IPaddr2 params ip=192.0.2.9\nbundle box docker image=web:1 \\\n\
        \x20   network port-mapping id=p port=80 primitive web\ncolocation c inf: ip box\norder o box ip\nlocation l web 5: n1\n\
        location m ipp 5: n1\n";
    assert_eq!(
        serious_diagnostics(crm),
        ["3:1 `bundle` is not supported", "8:12 unknown resource `ipp`; did you mean `ip`?"]
    );
    assert_eq!(placement_text(crm), "ip: node1 Started");

    let xml = "<cib><configuration><resources>\n<bundle id='box'><docker image='web:1'/><primitive id='web' class='ocf' \
        provider='heartbeat' type='apache'/></bundle><primitive id='ip' class='ocf' provider='heartbeat' type='IPaddr2'/>\
        </resources><constraints><rsc_colocation id='c' score='INFINITY' rsc='ip' with-rsc='box'/></constraints>\
        </configuration></cib>";
    assert_eq!(serious_diagnostics(xml), ["2:1 `bundle` is not supported"]);
    assert_eq!(placement_text(xml), "ip: node1 Started");
}

/// Date rules are evaluated for the given time, here Wednesday, 2030-05-15, 12:30 UTC.
#[test]
fn date_rules_are_evaluated_for_a_given_time() {
    let now = 1_905_078_600;
    let rule_matches = |rule: &str, utc_offset: i64| {
        let text =
            format!("node n1\nnode n2\nprimitive a Dummy\nlocation l a rule -inf: #uname eq n1 and date {rule}\n");
        let (mut model, diagnostics) = read(&text);
        assert!(diagnostics.iter().all(|diagnostic| diagnostic.level != Level::Error), "{rule}: {diagnostics:?}");
        model.resolve_date_rules(now, utc_offset);
        let simulation = Simulation::start(&model, &["n1".to_owned(), "n2".to_owned()], None);
        simulation.placement()["a"].contains_key("n2")
    };

    for (rule, expected) in [
        ("gt 2030-05-15", true),
        ("gt 2031-01-01", false),
        ("lt 2030-05-15T12:30:01Z", true),
        ("lt \"2030-05-15 12:30\"", false),
        ("in_range start=2030-05-01 end=2030-05-31", true),
        ("in start=2030-04-15 months=1", false),
        ("in_range start=2030-05-15 hours=13", true),
        ("date_spec hours=9-16 weekdays=1-5", true),
        ("spec weekdays=6-7", false),
        ("spec weeks=20 yeardays=135 months=5 monthdays=15 years=2030 weekyears=2030", true),
    ] {
        assert_eq!(rule_matches(rule, 0), expected, "{rule}");
    }

    // At UTC+2, the local time is 14:30.
    assert!(rule_matches("spec hours=14", 7_200) && !rule_matches("lt 2030-05-15T14:00:00", 7_200));
    assert!(rule_matches("lt 2030-05-15T14:00:00Z", 7_200));
}

/// The first set of defaults whose rule matches takes precedence.
#[test]
fn defaults_may_depend_on_the_time() {
    let crm = "rsc_defaults day: rule date spec hours=9-16 resource-stickiness=1000\nrsc_defaults resource-stickiness=5\n\
        primitive a Dummy\n";

    let set = |id: &str, score: &str, rule: &str, value: &str| {
        let pair = format!("<nvpair id='{id}p' name='resource-stickiness' value='{value}'/>");
        format!("<meta_attributes id='{id}' score='{score}'>{rule}{pair}</meta_attributes>")
    };
    let rule = "<rule id='r' score='0'><date_expression id='e' operation='date_spec'><date_spec id='s' hours='9-16'/>\
        </date_expression></rule>";
    let xml = format!(
        "<cib><configuration><resources><primitive id='a' class='ocf' provider='heartbeat' type='Dummy'/></resources>\
        <rsc_defaults>{}{}</rsc_defaults></configuration></cib>",
        set("always", "1", "", "5"),
        set("day", "2", rule, "1000")
    );

    for text in [crm, xml.as_str()] {
        let stickiness = |hour: i64| {
            let mut model = read(text).0;
            model.resolve_date_rules(hour * 3_600, 0);
            model.defaults.stickiness.map(hearth_model::Score::value)
        };
        assert_eq!((stickiness(10), stickiness(20)), (Some(1000), Some(5)), "{text}");
        assert_eq!(read(text).0.defaults.stickiness.map(hearth_model::Score::value), Some(5), "{text}");
    }
}

/// Long chains, thousands of errors and huge sets must not overflow the stack or take more than linear time.
#[test]
fn a_huge_file_is_read_and_placed() {
    let count = 20_000;
    let mut text: String = (0..count).map(|number| format!("primitive r{number} Dummy\n")).collect();
    text += &(1..count).map(|index| format!("colocation c{index} inf: r{} r{index}\n", index - 1)).collect::<String>();
    text += &(1..count).map(|index| format!("order o{index} inf: r{index} r{}\n", index - 1)).collect::<String>();
    assert!(placement_text(&text).starts_with("r0: node1 Started"));

    text += &(0..count).map(|number| format!("location l{number} q{number} 1: n1\n")).collect::<String>();
    assert_eq!(serious_diagnostics(&text).len(), 21);

    let names = (0..count).map(|number| format!(" r{number}")).collect::<String>();
    text += &format!("colocation apart -inf:{names}\n");
    let expected = "the resource sets in this file expand to more than a million pairs";
    assert!(serious_diagnostics(&text).iter().any(|refusal| refusal.ends_with(expected)));

    let nested = "<cib><configuration>".to_owned() + &"<a>".repeat(100_000);
    assert_eq!(serious_diagnostics(&nested).len(), 1);
}
