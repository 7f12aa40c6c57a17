//! A cluster state with two nodes, to which tests apply entries one by one.

use hearth_cib::*;
use hearth_types::*;
use std::collections::BTreeSet;

/// Returns a resource whose kind depends on its id: `10.0.0.1` is an address, `10.0.0.1@2` is the same address under
/// another id, `/srv` is a file system, and anything else is a script. `mail` has no exclusive object.
pub fn test_resource(id: &str) -> ResourceSpec {
    let (kind, key) = match id.chars().next() {
        Some('0'..='9') => {
            let ip = id.split('@').next().unwrap().parse().expect("an address");
            let spec = AddressSpec { ip, prefix: None, interface: None, label: None, broadcast: None };
            (ResourceKind::Address(spec), format!("address:{ip}"))
        }
        Some('/') => {
            let (device, fstype, options) = (format!("/dev{id}"), "ext4".to_string(), String::new());
            (ResourceKind::Filesystem { device, directory: id.into(), fstype, options }, format!("mount:{id}"))
        }
        _ => (ResourceKind::Script, format!("script:{id}")),
    };

    ResourceSpec {
        id: id.into(),
        class: AgentClass::Lsb,
        agent: id.into(),
        args: Vec::new(),
        kind,
        exclusive_objects: if id.starts_with("mail") { BTreeSet::new() } else { BTreeSet::from([key]) },
        timeouts: OpTimeouts::default(),
        monitor: None,
        on_stop_fail: if id.starts_with("mail") { OnStopFail::Ignore } else { OnStopFail::Block },
        probe_before_add: true,
        is_declared_data: false,
    }
}

pub fn test_model(groups: &[&str]) -> ResourceModel {
    let group = |members: &&str| {
        let resources: Vec<ResourceSpec> = members.split_whitespace().map(test_resource).collect();
        GroupSpec { id: resources[0].id.as_str().into(), preferred_nodes: vec!["a".into()], resources }
    };
    ResourceModel {
        groups: groups.iter().map(group).collect(),
        auto_failback: AutoFailback::Off,
        witnesses: Vec::new(),
    }
}

pub fn epoch(number: u64) -> EpochName {
    EpochName { number, founder: "a".into(), nonce: number }
}

pub fn voter(name: &str, identity: u64) -> Voter {
    Voter { name: name.into(), identity: NodeIdentity(identity) }
}

pub struct Cluster(pub ClusterState);

impl Cluster {
    pub fn new(groups: &[&str]) -> Cluster {
        let mut cluster = Cluster(ClusterState::new(epoch(1), vec![voter("a", 1), voter("b", 2)]));
        cluster.apply_ok(Entry::Configure {
            model: test_model(groups),
            digest: 1,
            nodes: vec!["a".into(), "b".into()],
        });
        cluster.join_node("a", 1);
        cluster.join_node("b", 2);
        cluster
    }

    pub fn join_node(&mut self, node: &str, number: u64) {
        let (identity, incarnation) = (NodeIdentity(number), Incarnation(number * 10));
        self.apply_ok(Entry::Admit { node: node.into(), identity, incarnation });
        self.apply_ok(Entry::Probed { node: node.into(), incarnation });
    }

    pub fn apply(&mut self, entry: Entry) -> Result<(), Rejection> {
        let before = self.0.clone();
        let index = self.0.applied.next();
        let result = self.0.apply(index, &entry);
        assert_eq!(self.0.applied, index);

        if result.is_err() {
            let unchanged = ClusterState { applied: before.applied, ..self.0.clone() };
            assert_eq!(unchanged, before, "a rejected entry must change nothing");
        }
        result
    }

    #[track_caller]
    pub fn apply_ok(&mut self, entry: Entry) {
        let description = format!("{entry:?}");
        if let Err(rejection) = self.apply(entry) {
            panic!("{description} was rejected: {rejection}");
        }
    }

    /// Asserts that the entry is rejected by the given rule.
    #[track_caller]
    pub fn assert_rejected(&mut self, rule: &str, entry: Entry) {
        let description = format!("{entry:?}");
        let rejection = self.apply(entry).expect_err(&description).to_string();
        assert!(rejection.ends_with(&format!("({rule})")), "{rejection}");
    }

    pub fn assign(group: &str, node: &str) -> Entry {
        Entry::Assign { group: group.into(), node: node.into(), reason: "test".into() }
    }

    pub fn unassign(group: &str) -> Entry {
        Entry::Unassign { group: group.into(), reason: "test".into() }
    }

    pub fn report_entry(&self, node: &str, resource: &str, upto: u64, kind: ReportKind) -> Entry {
        let state = &self.0.nodes[&NodeName::from(node)];
        Entry::Report(Report {
            node: node.into(),
            incarnation: state.incarnation,
            number: state.last_report_number + 1,
            resource: resource.into(),
            up_to_assignment: AssignmentId(upto),
            wall_ms: None,
            kind,
        })
    }

    pub fn apply_report(&mut self, node: &str, resource: &str, kind: ReportKind) {
        let upto = self.0.applied.0;
        let entry = self.report_entry(node, resource, upto, kind);
        self.apply_ok(entry);
    }

    pub fn is_flagged(&self, resource: &str, node: &str) -> bool {
        self.0.active_flag(&resource.into(), &node.into()).is_some()
    }

    pub fn request_id(&self, number: u64) -> RequestId {
        RequestId { origin: "a".into(), incarnation: Incarnation(10), number }
    }

    pub fn continue_alone(&mut self) {
        self.apply_ok(Entry::Epoch { name: epoch(2), voters: vec![voter("a", 1)], permit: Some(PermitKind::Unfenced) });
    }
}

pub fn failure_report(make_kind: fn(Option<i32>, String) -> ReportKind) -> ReportKind {
    make_kind(Some(1), "no".into())
}

pub fn start_failed() -> ReportKind {
    failure_report(|code, message| ReportKind::StartFailed { code, message })
}

pub fn stop_failed() -> ReportKind {
    failure_report(|code, message| ReportKind::StopFailed { code, message })
}

pub fn monitor_failed() -> ReportKind {
    failure_report(|code, message| ReportKind::MonitorFailed { code, message })
}
