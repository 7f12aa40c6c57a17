//! Builds a cluster state from scenario lines, such as those in the `given` part of a case file, and prints plans.

use hearth_cib::*;
use hearth_scheduler::{IncrementalPlanner, LiveView, Plan, plan};
use hearth_types::*;
use std::collections::BTreeSet;
use std::fmt::Write;

/// Returns a resource whose kind follows from its id: `10.0.0.1` is an address, `/srv` is a file system, and anything
/// else is a script.
pub fn resource_spec(id: &str) -> ResourceSpec {
    let (kind, key) = match id.chars().next() {
        Some('0'..='9') => {
            let ip = id.split('@').next().and_then(|ip| ip.parse().ok()).expect("an address");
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
        exclusive_objects: BTreeSet::from([key]),
        timeouts: OpTimeouts::default(),
        monitor: None,
        on_stop_fail: OnStopFail::Block,
        probe_before_add: true,
        is_declared_data: false,
    }
}

pub struct Scenario {
    pub cluster_state: ClusterState,
    pub view: LiveView,
    /// The planner state that a daemon keeps from one plan to the next.
    pub planner: IncrementalPlanner,
    model: ResourceModel,
    nodes: Vec<NodeName>,
    is_configured: bool,
    request_count: u64,
    allows_rejection: bool,
    rejection: Option<Rejection>,
}

impl Default for Scenario {
    fn default() -> Scenario {
        let epoch = EpochName { number: 1, founder: "a".into(), nonce: 1 };
        Scenario {
            cluster_state: ClusterState::new(epoch, Vec::new()),
            view: LiveView::default(),
            planner: IncrementalPlanner::default(),
            model: ResourceModel::default(),
            nodes: Vec::new(),
            is_configured: false,
            request_count: 0,
            allows_rejection: false,
            rejection: None,
        }
    }
}

impl Scenario {
    /// Returns the DC's plan, and checks that evaluating every group gives the same actions as evaluating the changed ones.
    pub fn plan(&mut self) -> Plan {
        let actions = |planner: &mut IncrementalPlanner| {
            let all = || self.cluster_state.model.groups.iter().map(|group| group.id.clone()).collect();
            let affected = planner.advance(&self.cluster_state, &self.view).unwrap_or_else(all);
            planner.plan_for(&affected)
        };

        let mut uncached = self.planner.clone();
        uncached.clear_cache();

        let planned = plan(&self.cluster_state, &self.view);
        assert_eq!(actions(&mut IncrementalPlanner::default()), planned.actions);
        let planned = Plan { actions: actions(&mut self.planner), ..planned };
        assert_eq!(actions(&mut uncached), planned.actions);
        planned
    }

    pub fn commit(&mut self, entry: Entry) {
        let index = self.cluster_state.applied.next();
        if let Err(rejection) = self.cluster_state.apply(index, &entry) {
            assert!(self.allows_rejection, "{entry:?} refused: {rejection}");
            self.rejection = Some(rejection);
        }
    }

    /// Applies a line if the cluster state accepts it. Otherwise changes nothing and returns false.
    #[allow(dead_code, reason = "only the random tests apply lines that may be rejected")]
    pub fn try_apply(&mut self, line: &str) -> bool {
        let (state, view, request_count) = (self.cluster_state.clone(), self.view.clone(), self.request_count);
        self.rejection = None;
        self.allows_rejection = true;
        self.apply(line);
        self.allows_rejection = false;

        let accepted = self.rejection.is_none();
        if !accepted {
            (self.cluster_state, self.view, self.request_count) = (state, view, request_count);
        }
        accepted
    }

    /// Applies one scenario line. Lines that describe the configuration come first, and again before a `reload`.
    pub fn apply(&mut self, line: &str) {
        let tokens: Vec<&str> = line.split_whitespace().collect();
        let describes_config = matches!(tokens[0], "nodes" | "group" | "auto_failback" | "files");
        if !describes_config && !self.is_configured {
            self.configure();
        }

        match tokens.as_slice() {
            ["nodes", nodes @ ..] => self.nodes = nodes.iter().map(|node| NodeName::from(*node)).collect(),
            ["auto_failback", value] => {
                self.model.auto_failback = if *value == "on" { AutoFailback::On } else { AutoFailback::Off }
            }
            ["files", "empty"] => self.model.groups.clear(),
            ["group", preferred, members @ ..] => {
                let resources: Vec<ResourceSpec> = members.iter().map(|id| resource_spec(id)).collect();
                let preferred_nodes = preferred.split(',').map(NodeName::from).collect();
                self.model.groups.push(GroupSpec { id: members[0].into(), preferred_nodes, resources });
            }
            ["reload"] => self.configure(),
            ["alive", nodes @ ..] => self.view.alive = nodes.iter().map(|node| NodeName::from(*node)).collect(),
            ["without-disk", nodes @ ..] => {
                self.view.without_disk = nodes.iter().map(|node| NodeName::from(*node)).collect();
            }
            ["left-out", nodes @ ..] => {
                let quarantine = |node: &&str| (NodeName::from(*node), "was lost 3 times".to_string());
                self.view.quarantined = nodes.iter().map(quarantine).collect();
            }
            ["on-fail", id, token] => {
                let on_fail = OnFail::ALL.into_iter().find(|variant| variant.as_str() == *token);
                let options = FailureOptions { on_fail, ..FailureOptions::default() };
                self.view.model.failure_policy =
                    FailurePolicy::new(FailureOptions::default(), [((*id).into(), options)].into());
            }
            ["leaving", nodes @ ..] => self.view.leaving = nodes.iter().map(|node| NodeName::from(*node)).collect(),
            ["settle"] => self.settle(),
            _ => self.apply_entry(&tokens),
        }
    }

    fn configure(&mut self) {
        self.is_configured = true;
        let (model, nodes) = (self.model.clone(), self.nodes.clone());
        self.commit(Entry::Configure { model, digest: 1, nodes });
    }

    fn apply_entry(&mut self, tokens: &[&str]) {
        match tokens {
            ["join", nodes @ ..] => nodes.iter().for_each(|node| self.join(node)),
            ["admit", node] => self.admit(node),
            ["alone", node] => {
                let name = EpochName { number: self.cluster_state.epoch.number + 1, founder: (*node).into(), nonce: 1 };
                let voters = vec![Voter { name: (*node).into(), identity: self.identity(node) }];
                self.commit(Entry::Epoch { name, voters, permit: Some(PermitKind::Unfenced) });
            }
            ["forced", node, options @ ..] => {
                let node_silent = options.contains(&"silent");
                self.commit(Entry::Forced {
                    node: (*node).into(),
                    permit: PermitKind::Unfenced,
                    node_silent,
                    kept: [].into(),
                })
            }
            ["lost", node] => {
                let generation = self.cluster_state.nodes[&NodeName::from(*node)].generation;
                self.commit(Entry::Lost { node: (*node).into(), generation })
            }
            ["left", node] => self.commit(Entry::Left { node: (*node).into() }),
            ["unclean", node, running @ ..] => {
                let running = running.iter().map(|id| ResourceId::from(*id)).collect();
                self.commit(Entry::Unclean {
                    node: (*node).into(),
                    reason: "it lost a healed split".into(),
                    running,
                    identity: None,
                })
            }
            ["assign", group, node] => {
                let reason = "it is the preferred node".into();
                self.commit(Entry::Assign { group: (*group).into(), node: (*node).into(), reason })
            }
            ["pings", node, reached] => self.report_connectivity(node, None, Some(reached)),
            ["no-carrier" | "lacks", node, resources @ ..] => {
                let unservable = resources.iter().map(|id| ResourceId::from(*id)).collect();
                self.report_connectivity(node, Some(unservable), None)
            }
            ["report", node, resource, kind, message @ ..] => self.report(node, resource, kind, &message.join(" ")),
            _ => self.apply_request(tokens),
        }
    }

    fn apply_request(&mut self, tokens: &[&str]) {
        self.request_count += 1;
        let origin = NodeName::from("a");
        let incarnation = self.cluster_state.nodes[&origin].incarnation;
        let request = RequestId { origin, incarnation, number: self.request_count };

        let all = self.cluster_state.model.groups.iter().map(|group| group.id.clone());
        let groups: Vec<GroupId> = match tokens.get(1) {
            Some(group) if *group != "all" => vec![(*group).into()],
            _ => all.collect(),
        };
        let override_entry =
            |change| Entry::Override { request: request.clone(), change, by: "root".into(), guard: None };

        match tokens {
            ["takeover", _, to] => {
                let (to, by) = (Some((*to).into()), "takeover by root".into());
                self.commit(Entry::Move { request, groups, to, away_from: None, by })
            }
            ["standby", _, from] => {
                let (away_from, by) = (Some((*from).into()), "standby by root".into());
                self.commit(Entry::Move { request, groups, to: None, away_from, by })
            }
            ["failback", _] => self.commit(Entry::Failback { request, groups, by: "failback by root".into() }),
            ["node", "standby", node] => self.commit(override_entry(Override::Standby((*node).into()))),
            ["resource", "stop", name] => self.commit(override_entry(Override::Disable(vec![(*name).into()]))),
            ["resource", "start", name] => self.commit(override_entry(Override::Enable(vec![(*name).into()]))),
            ["resource", "restart", id] => self.commit(override_entry(Override::Restart(vec![(*id).into()]))),
            ["clear"] => self.commit(Entry::Clear { request, subject: ClearSubject::All }),
            _ => panic!("unknown scenario line: {tokens:?}"),
        }
    }

    fn identity(&self, node: &str) -> NodeIdentity {
        NodeIdentity(u64::from(node.as_bytes()[0]))
    }

    fn admit(&mut self, node: &str) {
        let incarnation = Incarnation(self.cluster_state.nodes[&NodeName::from(node)].incarnation.0 + 1);
        self.commit(Entry::Admit { node: node.into(), identity: self.identity(node), incarnation });
        self.view.alive.insert(node.into());
    }

    fn join(&mut self, node: &str) {
        self.admit(node);
        let incarnation = self.cluster_state.nodes[&NodeName::from(node)].incarnation;
        self.commit(Entry::Probed { node: node.into(), incarnation });
    }

    fn report_connectivity(&mut self, node: &str, unservable: Option<BTreeSet<ResourceId>>, pings: Option<&str>) {
        let info = self.cluster_state.nodes[&NodeName::from(node)].clone();
        let parse = |text: &str| {
            let (reached, is_configured) = text.split_once('/').expect("reached/configured");
            (reached.parse().expect("a number"), is_configured.parse().expect("a number"))
        };
        let pings = pings.map_or(info.ping_counts, parse);
        self.commit(Entry::Connectivity {
            node: node.into(),
            unservable: unservable.unwrap_or(info.unservable_resources),
            pings,
        });
    }

    fn report(&mut self, node: &str, resource: &str, kind: &str, message: &str) {
        let code = message.strip_prefix("exit ").map_or(1, |code| code.parse().expect("an exit code"));
        let (code, message) = (Some(code), message.to_string());
        let kind = match kind {
            "started" => ReportKind::Started,
            "stopped" => ReportKind::Stopped,
            "running" => ReportKind::Running,
            "sent" => ReportKind::Sent,
            "stale" => ReportKind::Stale,
            "start-failed" => ReportKind::StartFailed { code, message },
            "stop-failed" => ReportKind::StopFailed { code, message },
            "monitor-failed" => ReportKind::MonitorFailed { code, message },
            other => panic!("unknown report kind: {other}"),
        };
        self.commit_report(node.into(), resource.into(), kind);
    }

    fn commit_report(&mut self, node: NodeName, resource: ResourceId, kind: ReportKind) {
        let info = &self.cluster_state.nodes[&node];
        let (incarnation, number, up_to_assignment) =
            (info.incarnation, info.last_report_number + 1, AssignmentId(self.cluster_state.applied.0));
        self.commit(Entry::Report(Report {
            node,
            incarnation,
            number,
            resource,
            up_to_assignment,
            kind,
            wall_ms: None,
        }));
    }

    /// Makes every live node report that it has successfully completed its pending operations.
    fn settle(&mut self) {
        for (resource, node) in self.cluster_state.may_be_active.keys().cloned().collect::<Vec<_>>() {
            if !self.view.alive.contains(&node) {
                continue;
            }
            let migration =
                self.cluster_state.migrations.get(&resource).map(|migration| (migration.stage, migration.from == node));
            let kind = match (migration, self.cluster_state.assignment_for(&resource, &node)) {
                (Some((MigrationStage::Sending, true)), _) => ReportKind::Sent,
                (
                    Some(
                        (MigrationStage::Sending | MigrationStage::StoppingSource, false)
                        | (MigrationStage::Receiving, true),
                    ),
                    _,
                ) => continue,
                (_, Some(_)) => ReportKind::Started,
                (_, None) => ReportKind::Stopped,
            };
            self.commit_report(node, resource, kind);
        }
    }
}

/// Formats the plan, followed by the resulting location of every group.
pub fn format_plan(plan: &Plan, after: &ClusterState) -> String {
    let mut text = String::from("-- plan\n");
    for action in &plan.actions {
        let description = match &action.entry {
            Entry::Assign { group, node, .. } => format!("assign {group} to {node}"),
            Entry::Migrate { group, node, .. } => format!("migrate {group} to {node}"),
            Entry::Unassign { group, .. } => format!("unassign {group}"),
            Entry::ConfirmedClean { node } => format!("confirm {node}"),
            other => format!("{other:?}"),
        };
        let cause = format!("{:?}", action.cause).to_lowercase();
        writeln!(text, "{description} [{cause}]: {}", action.reason).unwrap();
    }

    for placement in &plan.placements {
        let node = placement.node.as_ref().map_or("nowhere".to_string(), |node| format!("on {node}"));
        writeln!(text, "{} {node}: {}", placement.group, placement.reason).unwrap();
        for other in &placement.alternatives {
            writeln!(text, "  not {}: {}", other.node, other.rejection_reason).unwrap();
        }
        if let Some(blocked) = &placement.blocked {
            writeln!(text, "  blocked: {blocked}").unwrap();
        }
    }

    text.push_str("-- after\n");
    for group in &after.model.groups {
        let node = after.assignments.get(&group.id).map_or("-", |assignment| assignment.node.as_str());
        let members: Vec<String> = group
            .resources
            .iter()
            .map(|member| {
                let holders: Vec<&str> = after.active_nodes(&member.id).map(NodeName::as_str).collect();
                format!("{}@{}", member.id, if holders.is_empty() { "-".into() } else { holders.join("+") })
            })
            .collect();
        writeln!(text, "{} -> {node}; may be active: {}", group.id, members.join(" ")).unwrap();
    }
    text
}
