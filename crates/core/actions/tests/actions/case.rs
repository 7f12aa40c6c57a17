//! Builds an action graph from the text of a case, in the form that `table.txt` describes.

use hearth_actions::{ActionGraph, Control, Definitions, Instance, Phase, Presence, RemovedResource, StopCause};
use hearth_model::graph::Graph;
use hearth_types::*;
use std::collections::BTreeMap;

pub struct Case {
    pub graph: ActionGraph,
    /// The instances, in the order of the text.
    pub instances: Vec<(ResourceId, NodeName)>,
}

fn spec(id: &str) -> ResourceSpec {
    let (name, mut instance) = hearth_types::Instance::split(id);
    if let hearth_types::Instance::OnNode(suffix) = instance {
        instance = suffix.parse().map_or(instance, hearth_types::Instance::Numbered);
    }
    let address = |ip| AddressSpec { ip, prefix: None, interface: None, label: None, broadcast: None };
    let primitive = ResourceSpec {
        id: name.into(),
        class: AgentClass::Heartbeat,
        agent: "ocf:heartbeat:Dummy".into(),
        args: Vec::new(),
        kind: name.parse().map_or(ResourceKind::Script, |ip| ResourceKind::Address(address(ip))),
        exclusive_objects: [name.into()].into(),
        timeouts: OpTimeouts::default(),
        monitor: None,
        on_stop_fail: OnStopFail::Block,
        probe_before_add: true,
        is_declared_data: false,
    };
    primitive.to_instance(instance, 0, &CloneOptions::default())
}

fn instance(node: &str, words: &[&str]) -> Instance {
    let mut instance =
        Instance { phase: Phase::Running, is_wanted: true, is_assigned: true, ..Instance::stopped(&node.into()) };
    for word in words {
        match *word {
            "running" => {}
            "stopped" => instance = Instance::stopped(&node.into()),
            "due" => instance.phase = Phase::Stopped,
            "planned" => (instance.phase, instance.is_assigned) = (Phase::Stopped, false),
            "starting" => instance.phase = Phase::Starting,
            "stopping" => instance.phase = Phase::Stopping,
            "unprobed" => instance.phase = Phase::Unknown,
            "restarting" => (instance.phase, instance.stop_cause) = (Phase::Restarting, Some(StopCause::Failure)),
            "missing" => (instance.phase, instance.stop_cause) = (Phase::Failed, Some(StopCause::Repair)),
            "unreported" => instance.has_unreported_failure = true,
            "failed" => (instance.phase, instance.stop_cause) = (Phase::Failed, Some(StopCause::Failure)),
            "changed" => instance.stop_cause = Some(StopCause::Change),
            "undecided" => instance.stop_cause = Some(StopCause::Undecided),
            "unwanted" => (instance.is_wanted, instance.stop_cause) = (false, Some(StopCause::Placement)),
            "withdrawn" => instance.is_assigned = false,
            "unmanaged" => (instance.control, instance.stop_cause) = (Control::Unmanaged, None),
            "pinned" => instance.control = Control::Pinned,
            "expendable" => instance.is_expendable = true,
            "retained" => instance.retain_promotion(),
            "stuck" => instance.control = Control::Stuck,
            "stalled" => instance.is_stalled = true,
            "migrating" => instance.is_migrating = true,
            "silent" => instance.presence = Presence::Silent,
            "leaving" => instance.presence = Presence::Leaving,
            "lost" => instance.presence = Presence::Lost,
            "newer" => instance.assigned_at = Some(AssignmentId(1)),
            _ => panic!("unknown fact `{word}`"),
        }
    }
    instance
}

/// A removed resource, with the members of its former group.
struct Removal {
    spec: ResourceSpec,
    earlier: Option<ResourceId>,
    later: Vec<ResourceId>,
}

impl Removal {
    fn parse(id: &str, place: &[&str]) -> Removal {
        let (earlier, rest) = match place {
            ["after", earlier, rest @ ..] => (Some((*earlier).into()), rest),
            _ => (None, place),
        };
        let later = match rest {
            [] => Vec::new(),
            ["before", later @ ..] => later.iter().map(|id| (*id).into()).collect(),
            _ => panic!("unknown place {place:?}"),
        };
        Removal { spec: spec(id), earlier, later }
    }

    fn definition(&self) -> RemovedResource<'_> {
        RemovedResource { spec: &self.spec, earlier: self.earlier.as_ref(), later: &self.later }
    }
}

impl Case {
    pub fn parse(text: &str) -> Case {
        let (mut groups, mut crm, mut observer, mut removed) = (Vec::new(), String::new(), None, Vec::new());
        let (mut facts, mut instances) = (BTreeMap::<ResourceId, Vec<Instance>>::new(), Vec::new());
        for line in text.lines() {
            match &line.split_whitespace().collect::<Vec<_>>()[..] {
                [] | ["=" | "?", ..] => {}
                ["groups", ..] => groups.extend(line["groups".len()..].split('|').map(|members| {
                    let resources: Vec<ResourceSpec> = members.split_whitespace().map(spec).collect();
                    GroupSpec { id: resources[0].id.as_str().into(), preferred_nodes: Vec::new(), resources }
                })),
                ["seen", "by", node] => observer = Some(NodeName::from(*node)),
                ["removed", id, place @ ..] => removed.push(Removal::parse(id, place)),
                [id, "owns", "nothing"] => {
                    let mut specs = groups.iter_mut().flat_map(|group: &mut GroupSpec| &mut group.resources);
                    specs.find(|spec| spec.id.as_str() == *id).expect("a member").exclusive_objects = [].into();
                }
                [id, "on", node, words @ ..] => {
                    facts.entry((*id).into()).or_default().push(instance(node, words));
                    instances.push(((*id).into(), (*node).into()));
                }
                _ => crm += &format!("{line}\n"),
            }
        }

        let scripts = groups.iter().flat_map(|group| &group.resources).filter(|spec| spec.address().is_none());
        let names: std::collections::BTreeSet<&str> = scripts.map(ResourceSpec::primitive).collect();
        let primitives: String = names.iter().map(|name| format!("primitive {name} ocf:heartbeat:Dummy\n")).collect();
        let constraints = Graph::compile(&hearth_crm::read(&(primitives + &crm)).0);

        let model = ResourceModel { groups, auto_failback: AutoFailback::Off, witnesses: Vec::new() }.into();
        let mut graph = ActionGraph::new(&Definitions {
            model: &model,
            graph: &constraints,
            observer: observer.as_ref(),
            removed: removed.iter().map(Removal::definition).collect(),
            replacements: Vec::new(),
            colocated_groups: Vec::new(),
        });
        facts.into_iter().for_each(|(id, instances)| graph.set_instances(&id, instances));
        graph.update();
        Case { graph, instances }
    }
}
