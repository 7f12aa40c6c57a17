//! Plays a plan on a simulated cluster.

use super::checker::{JournalChecker, Violation, ViolationKind};
use super::design::{CrmDesign, Role};
use super::environment::Environment;
use super::event::{DesignEdit, Episode, MetaFlag, Outage, PlanEvent};
use super::journal::{Instance, JournalFact};
use crate::check::Checkers;
use crate::faults::features::{self, Features};
use crate::layout::{Layout, LinkKind, SERVICE_LINK, ms};
use crate::{Act, FeatureAct, Mutant, Rng, RunHashes, Simulator, timeline};
use hearth_api::{Request, ResourceAction, Status};
use hearth_types::Timestamp;
use std::time::Duration;

/// The cluster counts as idle when no agent has acted for this long. A crash is noticed after at most 1.2 s, and the
/// restart that follows waits at most 2 s.
const IDLE_AFTER: Duration = ms(3000);
/// The longer idle time that applies while the checker finds violations in the state.
const IDLE_AFTER_WITH_VIOLATIONS: Duration = ms(12_000);
/// The longest time that an episode may take.
const EPISODE_TIMEOUT: Duration = ms(45_000);
/// The checkers of `crate::check` that do not assume haresources groups.
const PROTOCOL_CHECKERS: [&str; 6] = ["agreement", "bounds", "cause", "obligations", "commands", "premature"];

/// All inputs of a run.
#[derive(Clone, Debug, PartialEq)]
pub struct CrmPlan {
    /// The seed for network delays and the duration of actions.
    pub seed: u64,
    /// The first configuration.
    pub design: CrmDesign,
    /// The episodes that follow the first start.
    pub episodes: Vec<Episode>,
    /// True if edits use `hearth configure load`, false if the operator copies the file and reloads each node.
    pub uses_load: bool,
    /// True if the driver repeats monitors by itself, as hearthd does where it can.
    pub driver_monitors: bool,
    /// True if `hearth resource stop` and `hearth node standby` replace the equivalent edits.
    pub uses_overrides: bool,
    /// True if agents leave their promotion score in place when they stop, so that a restarting primary keeps its role.
    pub keeps_promotion_scores: bool,
    /// The optional features. If they include `hearth apply`, it replaces the other ways to edit.
    pub features: Option<Features>,
    /// The network and the protection.
    pub environment: Environment,
}

/// The result of a run.
#[derive(Clone, Debug, Default)]
pub struct PlanOutcome {
    /// The violations. The run ends after the first episode that has one.
    pub violations: Vec<Violation>,
    /// The events and agent actions, one per line. Empty unless there is a violation.
    pub log: String,
    /// The daemons' events and final status. Empty unless there is a violation.
    pub daemon_log: String,
}

impl PlanOutcome {
    /// Returns true if a rule was broken.
    pub fn has_failed(&self) -> bool {
        !self.violations.is_empty()
    }
}

/// Plays the plan. A panic of the daemon counts as a violation.
pub fn play_plan(plan: &CrmPlan, mutant: Option<Mutant>) -> PlanOutcome {
    std::panic::catch_unwind(|| PlanPlayer::new(plan, mutant).run()).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        let violation =
            Violation::new(Timestamp::ZERO, ViolationKind::Protocol, format!("panic: {}", text.unwrap_or("")));
        PlanOutcome { violations: vec![violation], ..PlanOutcome::default() }
    })
}

/// Plays the plan, and returns the hashes of the daemons' outputs and the number of violations.
pub fn hash_plan_outputs(plan: &CrmPlan) -> (Option<RunHashes>, usize) {
    let mut player = PlanPlayer::new(plan, None);
    player.world.hash_outputs();
    let violations = player.run().violations.len();
    player.world.run_final_checks();
    (player.world.trace, violations)
}

/// Returns a world of fenced nodes with this resources.crm, whose OCF agents keep a journal. No daemon is started.
pub fn new_world(crm: &str, nodes: usize, seed: u64, driver_monitors: bool, mutant: Option<Mutant>) -> Simulator {
    build_world(new_layout(nodes, driver_monitors), crm, seed, mutant)
}

fn new_layout(nodes: usize, driver_monitors: bool) -> Layout {
    let mut layout = Layout::new(nodes);
    // Heartbeats dominate the cost of a run, so there are few of them.
    layout.links = vec![LinkKind::Network];
    let timing = &mut layout.timing;
    (timing.keepalive, timing.warntime, timing.deadtime, timing.initdead) = (ms(200), ms(500), ms(1000), ms(2000));
    (layout.stonith, layout.driver_monitors) = (true, driver_monitors);
    layout
}

fn build_world(mut layout: Layout, crm: &str, seed: u64, mutant: Option<Mutant>) -> Simulator {
    layout.add_crm(crm);
    let mut world = Simulator::new(layout, seed, mutant);
    world.checkers = Checkers::with_names(&PROTOCOL_CHECKERS);
    world.site.journal = Some(Vec::new());
    world
}

struct PlanPlayer<'a> {
    plan: &'a CrmPlan,
    world: Simulator,
    design: CrmDesign,
    checker: JournalChecker,
    rng: Rng,
    /// The number of journal entries that the checker has read.
    entries_read: usize,
    /// The time of the last event or agent action.
    last_activity_at: Timestamp,
    /// The edit that was carried out by a command, and so is missing from resources.crm.
    override_edit: Option<DesignEdit>,
}

impl PlanPlayer<'_> {
    fn new(plan: &CrmPlan, mutant: Option<Mutant>) -> PlanPlayer<'_> {
        let text = plan.design.distorted_by(mutant).text();
        let mut layout = new_layout(plan.design.nodes, plan.driver_monitors);
        layout.batches_results = Rng::new(plan.seed, "batches").chance(300);
        plan.environment.apply_to_layout(&mut layout);
        layout.keeps_promotion_scores = plan.keeps_promotion_scores;
        if let Some(features) = &plan.features {
            (layout.ping_nodes, layout.uses_hearth_apply) = (features.ping_nodes, features.uses_hearth_apply);
            (layout.haresources, layout.timing.deadping) = (Some(features.haresources(0)), layout.timing.deadtime);
        }

        let world = build_world(layout, &text, plan.seed, mutant);
        let (design, rng) = (plan.design.clone(), Rng::new(plan.seed, "crm player"));
        let checker = JournalChecker::new(design.clone());
        PlanPlayer {
            plan,
            world,
            checker,
            design,
            rng,
            entries_read: 0,
            last_activity_at: Timestamp::ZERO,
            override_edit: None,
        }
    }

    fn run(&mut self) -> PlanOutcome {
        let mut episodes = vec![Episode::from(PlanEvent::Return)];
        for episode in &self.plan.episodes {
            episodes.push(episode.clone());
            episodes.extend(matches!(episode.event, PlanEvent::Outage(_)).then(|| PlanEvent::Return.into()));
        }

        let mut outcome = PlanOutcome::default();
        for episode in &episodes {
            self.perform_event(&episode.event);
            if let Some((delay, event)) = &episode.overlapping_fault {
                self.advance(*delay);
                self.perform_event(event);
            }
            if matches!(episode.event, PlanEvent::Act(_)) {
                self.advance(features::SETTLE_PAUSE);
            }
            outcome.violations.extend(self.finish_episode());
            if outcome.has_failed() {
                outcome.log = self.format_log();
                let site = &self.world.site;
                outcome.daemon_log =
                    timeline::format_events(site, Timestamp::ZERO, false) + &timeline::format_state(site);
                break;
            }
        }
        outcome
    }

    /// Advances the simulation, and passes the new journal entries to the checker.
    fn advance(&mut self, duration: Duration) {
        self.world.run(duration);
        let journal = self.world.site.journal.as_deref().unwrap_or_default();
        for entry in &journal[self.entries_read..] {
            self.checker.read_entry(entry);
            if !matches!(
                entry.fact,
                JournalFact::Monitored(_) | JournalFact::FoundStopped(_) | JournalFact::DaemonExited(_)
            ) {
                self.last_activity_at = entry.at;
            }
        }
        self.entries_read = journal.len();
    }

    /// Waits until no agent has acted for `quiet`. Returns false if that does not happen before `deadline`.
    fn wait_until_idle(&mut self, quiet: Duration, deadline: Timestamp) -> bool {
        self.advance(Duration::ZERO);
        while self.world.site.now < (self.last_activity_at + quiet).min(deadline) {
            self.advance((self.last_activity_at + quiet).since(self.world.site.now));
        }
        self.world.site.now >= self.last_activity_at + quiet
    }

    /// Ends an episode and returns its violations.
    fn finish_episode(&mut self) -> Vec<Violation> {
        let deadline = self.world.site.now + EPISODE_TIMEOUT;
        let mut is_idle = self.wait_until_idle(IDLE_AFTER, deadline);
        let (mut state_violations, has_quorum) = self.check_state();
        // The survivor of a pair accepts no command while it is waiting for its turn to fence.
        if is_idle && !(state_violations.is_empty() && (has_quorum || self.checker.is_in_outage())) {
            is_idle = self.wait_until_idle(IDLE_AFTER_WITH_VIOLATIONS, deadline);
            (state_violations, _) = self.check_state();
        }

        if !is_idle {
            let text = format!("agents are still acting after {EPISODE_TIMEOUT:?}");
            state_violations = vec![Violation::new(self.world.site.now, ViolationKind::Restless, text)];
        }

        let mut violations = self.checker.end_episode();
        violations.extend(state_violations);
        for violation in self.world.violations.drain(..) {
            let text = format!("{}: {}", violation.checker, violation.text);
            violations.push(Violation::new(violation.at, ViolationKind::Protocol, text));
        }
        violations
    }

    /// Returns the violations in the current state, and whether every running daemon has a quorum.
    fn check_state(&self) -> (Vec<Violation>, bool) {
        let site = &self.world.site;
        let mut statuses: Vec<Status> = site.nodes().filter_map(|node| site.status(node)).collect();
        // The group from haresources is covered by the checkers in `crate::check`. If it is down, the status correctly
        // reports bad health, so that is no violation here.
        let is_side_group = |id: &str| id == features::FEATURE_GROUP_ADDRESS;
        let is_down = statuses.iter().any(|status| {
            status.groups.iter().any(|group| is_side_group(&group.id) && group.state != "started")
                || status.summary.contains("No online node serves the anycast address")
        });

        for status in &mut statuses {
            status.groups.retain(|group| !is_side_group(&group.id));
            status.resources.retain(|resource| !is_side_group(&resource.id));
        }

        let mut violations = self.checker.check_idle(site.now, &statuses);
        violations.retain(|violation| !is_down || violation.kind != ViolationKind::WrongHealth);
        (violations, statuses.iter().all(|status| status.quorum))
    }

    fn running_daemons(&self) -> Vec<usize> {
        self.world.site.nodes().filter(|node| self.world.site.hosts[*node].is_responsive()).collect()
    }

    fn perform_event(&mut self, event: &PlanEvent) {
        self.advance(Duration::ZERO);
        let nodes = self.world.site.nodes();
        let all_running = self.running_daemons().len() == nodes.len();
        let applies = match event {
            PlanEvent::Outage(Outage::Shutdown(..)) => true,
            PlanEvent::PowerOff(_) | PlanEvent::Stop(_) | PlanEvent::RestartDaemon(_) | PlanEvent::Outage(_) => {
                all_running
            }
            PlanEvent::Adoption => all_running,
            _ => true,
        };
        if !applies {
            return;
        }

        self.last_activity_at = self.world.site.now;
        self.checker.on_event(self.world.site.now, event);
        match event {
            PlanEvent::Crash(name, choice) => _ = self.crash_instance(name, *choice),
            PlanEvent::BreakHere(name, choice) => {
                let node = self.crash_instance(name, *choice);
                self.break_start(name, node);
            }
            PlanEvent::BreakEverywhere(name) => {
                self.crash_instance(name, 0);
                self.break_start(name, nodes);
            }
            PlanEvent::Repair => {
                self.world.site.hosts.iter_mut().for_each(|host| host.agents.unstartable.clear());
                let node = *self.rng.pick(&self.running_daemons());
                self.world.act(&Act::Clear(node));
            }
            PlanEvent::PowerOff(node) => self.cut_power(*node),
            PlanEvent::Stop(node) => self.world.act(&Act::Stop(*node)),
            PlanEvent::RestartDaemon(node) => {
                self.world.act(&Act::Kill(*node));
                self.advance(ms(50));
                self.world.act(&Act::Start(*node));
            }
            PlanEvent::Outage(outage) => self.cause_outage(*outage),
            PlanEvent::Return => {
                self.world.act(&Act::Heal);
                self.start_stopped_nodes();
            }
            PlanEvent::DesignEdit(edits) => self.apply_edits(edits),
            PlanEvent::Restart(name) => {
                self.send_request(Request::Resource {
                    action: ResourceAction::Restart,
                    name: name.clone(),
                    wait: true,
                });
            }
            PlanEvent::Act(act) => self.world.act(act),
            PlanEvent::Adoption => {
                for node in nodes.clone() {
                    self.world.act(&Act::LoseState(node));
                    self.world.act(&Act::Feature(node, FeatureAct::Adopt));
                    let host = &mut self.world.site.hosts[node];
                    (host.boot_note, host.stored_lease_end) = (None, None);
                }
                nodes.for_each(|node| self.world.act(&Act::Start(node)));
            }
        }
    }

    fn start_stopped_nodes(&mut self) {
        let site = &self.world.site;
        let late_port = self.plan.environment.late_port(site.nodes().filter(|node| !site.hosts[*node].powered));
        if let Some((node, _)) = late_port {
            self.silence_port(node);
            if self.design.nodes > 2 {
                self.checker.mark_isolated(node);
            }
        }

        let stagger = *self.rng.pick(&[ms(0), ms(0), ms(400)]);
        for node in self.world.site.nodes() {
            if !self.world.site.hosts[node].is_responsive() {
                self.world.act(&Act::Start(node));
                let pause = self.rng.duration(ms(0), stagger);
                self.advance(pause);
            }
        }

        if let Some((_, delay)) = late_port {
            self.advance(delay);
            self.world.act(&Act::Heal);
            self.last_activity_at = self.world.site.now;
        }
    }

    /// Cuts the power of a node. If neither a fence device nor consent lets its data fail over, the operator confirms the loss.
    fn cut_power(&mut self, node: usize) {
        self.world.act(&Act::PowerOff(node));
        let layout = &self.world.site.layout;
        if !layout.is_fenced() && !layout.has_consent_for_data() {
            self.advance(layout.timing.deadtime * 2);
            self.world.act(&Act::ConfirmOff(1 - node, node));
            self.last_activity_at = self.world.site.now;
        }
    }

    /// Makes the switch port of a node forward nothing until the next [`PlanEvent::Return`].
    fn silence_port(&mut self, node: usize) {
        self.world.act(&Act::SilentPort { node, link: SERVICE_LINK, is_silent: true });
    }

    fn cause_outage(&mut self, outage: Outage) {
        let nodes = self.world.site.nodes();
        match outage {
            Outage::PowerFailure => nodes.for_each(|node| self.world.act(&Act::PowerOff(node))),
            Outage::LostMajority(survivor) => {
                nodes.filter(|node| *node != survivor).for_each(|node| self.world.act(&Act::PowerOff(node)));
            }
            Outage::Partition(node) if self.plan.environment.has_silent_ports => self.silence_port(node),
            Outage::Partition(node) => self.world.act(&Act::Split(vec![node])),
            Outage::StopAll(node) => self.world.act(&Act::Feature(node, FeatureAct::StopAll)),
            Outage::Shutdown(first, pause) => {
                for offset in nodes.clone() {
                    self.world.act(&Act::Stop((first + offset) % nodes.len()));
                    self.last_activity_at = self.world.site.now;
                    self.advance(pause);
                }
            }
        }
    }

    /// Kills an instance on which no action is running, and returns its node.
    fn crash_instance(&mut self, name: &str, choice: usize) -> Option<usize> {
        let hosts = &self.world.site.hosts;
        let service = |node: &usize| hosts[*node].kernel.services.get(name);
        let mut nodes: Vec<usize> = self.world.site.nodes().filter(|node| service(node).is_some()).collect();
        nodes.retain(|node| !self.checker.is_busy(name, *node));
        nodes.sort_by_key(|node| service(node).is_some_and(|service| !service.promoted));
        let node = *nodes.get(choice % nodes.len().max(1))?;
        self.world.site.hosts[node].kernel.services.remove(name);
        self.world.append_journal(JournalFact::Crashed(Instance { name: name.to_owned(), role: Role::Started, node }));
        Some(node)
    }

    fn break_start(&mut self, name: &str, nodes: impl IntoIterator<Item = usize>) {
        for node in nodes {
            self.world.add_to_timeline(format!("{name} can no longer start on {}", self.world.site.name(node)));
            self.world.site.hosts[node].agents.unstartable.insert(name.to_owned());
            self.checker.mark_unstartable(name, node);
        }
    }

    fn send_request(&mut self, request: Request) {
        let node = *self.rng.pick(&self.running_daemons());
        self.world.add_to_timeline(format!("{request:?} on {}", self.world.site.name(node)));
        self.world.request(node, request);
    }

    /// Begins or ends the override that is equivalent to an edit.
    fn set_override(&mut self, edit: &DesignEdit, on: bool) {
        let action = if on { ResourceAction::Stop } else { ResourceAction::Start };
        self.send_request(match edit {
            DesignEdit::Set(name, ..) => Request::Resource { action, name: name.clone(), wait: true },
            DesignEdit::Standby(Some(node)) => {
                Request::NodeStandby { node: Some(self.world.site.name(*node).to_owned()), on, force: true, wait: true }
            }
            _ => return,
        });
    }

    /// Carries out an edit by a command if that is possible, and returns the design that resources.crm must then
    /// describe. `was_plain` is true if nothing was disabled, unmanaged or in standby before, so that no command is
    /// refused.
    fn apply_overrides(&mut self, edits: &[DesignEdit], was_plain: bool) -> CrmDesign {
        let is_in_force = |design: &CrmDesign, edit: &DesignEdit| {
            let mut reapplied = design.clone();
            reapplied.apply(edit);
            reapplied == *design
        };

        if let Some(ended) = self.override_edit.take_if(|edit| !is_in_force(&self.design, edit)) {
            self.set_override(&ended, false);
        } else if let [edit @ (DesignEdit::Set(_, MetaFlag::Stopped, true) | DesignEdit::Standby(Some(_)))] = edits
            && self.plan.uses_overrides
            && was_plain
        {
            self.set_override(edit, true);
            self.override_edit = Some(edit.clone());
        }

        let mut written = self.design.clone();
        match &self.override_edit {
            Some(DesignEdit::Set(name, flag, _)) => written.apply(&DesignEdit::Set(name.clone(), *flag, false)),
            Some(_) => written.standby = None,
            None => {}
        }
        written
    }

    fn apply_edits(&mut self, edits: &[DesignEdit]) {
        let old = self.design.text();
        let was_plain =
            ["target-role", "is-managed", "maintenance", "standby"].iter().all(|keyword| !old.contains(keyword));
        edits.iter().for_each(|edit| self.design.apply(edit));
        let new = self.design.text();
        for (sign, text, other) in [('-', &old, &new), ('+', &new, &old)] {
            for line in text.lines().filter(|line| other.lines().all(|other_line| other_line != *line)) {
                self.world.add_to_timeline(format!("edit {sign} {line}"));
            }
        }

        self.checker.reconfigure(self.design.clone());
        let text = self.apply_overrides(edits, was_plain).distorted_by(self.world.site.mutant).text();
        let layout = &mut self.world.site.layout;
        let current = layout.crm.last().map_or(0, |file| hearth_config::crm_digest(&file.text));
        if current == hearth_config::crm_digest(&text) {
            return;
        }

        let variant = layout.add_crm(&text);
        let daemons = self.running_daemons();
        let mut first = *self.rng.pick(&daemons);
        if self.world.site.layout.uses_hearth_apply || self.plan.uses_load {
            // The checker knows only the latest design, so the cluster must not revert it.
            self.world.site.layout.reverts_bad_changes = false;
            return self.world.act(&Act::Feature(first, FeatureAct::Apply(variant)));
        }

        if daemons.len() < self.design.nodes {
            // While a node is absent, the DC places resources that its own file lacks. The manual says to reload the DC
            // first.
            let dc = self.world.site.status(first).and_then(|status| status.dc);
            first = dc.and_then(|name| self.world.site.layout.node(&name)).unwrap_or(first);
        }
        for offset in self.world.site.nodes() {
            self.world.act(&Act::Reload((first + offset) % self.design.nodes, variant));
            let pause = self.rng.duration(ms(0), ms(100));
            self.advance(pause);
        }
    }

    fn format_log(&self) -> String {
        let site = &self.world.site;
        let events = site.timeline.iter().map(|(at, text)| (*at, format!("==== {text}")));
        let actions = site.journal.iter().flatten().filter_map(|entry| Some((entry.at, entry.fact.text()?)));
        let mut lines: Vec<(Timestamp, String)> = events.chain(actions).collect();
        lines.sort_by_key(|(at, _)| *at);
        lines.iter().map(|(at, text)| format!("{at} {text}\n")).collect()
    }
}
