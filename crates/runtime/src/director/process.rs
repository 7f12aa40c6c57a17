//! The loop of one director.

mod connections;
mod people;
mod role;

use super::files::{Read, read};
use super::kernel;
use super::maintenance::Maintenance;
use super::news::News;
use super::place::Place;
use super::socket;
use super::wire::{Said, Wire};
use crate::clock;
use crate::setup::{Folders, scripts};
use connections::Scans;
use hearth_config::Config;
use hearth_director::balance::{Agent, Load, Service, VirtualServer};
use hearth_director::{CheckId, Director, Input, Orders, Output, Role};
use hearth_lvs::check::{Verdict, command};
use hearth_lvs::translate::{self, Pairs};
use hearth_lvs::{Checker, Daemon, Ipvs};
use hearth_types::Timestamp;
pub(super) use people::target;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

/// Between two looks at files, addresses and what people put into folders.
const TICK: Duration = Duration::from_secs(1);
/// So many ticks between two looks at the kernel's table.
const TABLE_TICKS: u64 = 10;
/// An address that is away for so long has left this machine.
const GONE: Duration = Duration::from_secs(3);
/// A watcher whose daemon is gone for so long is not needed any more.
const ORPHANED: Duration = Duration::from_secs(60);
/// How long a `fallbackcommand` may take.
const COMMAND: Duration = Duration::from_secs(60);

/// What an agent said of a real server.
type Loaded = (SocketAddr, Agent, Result<Load, String>);

struct Process {
    folders: Folders,
    name: String,
    place: Place,
    director: Director,
    checker: Arc<Checker>,
    ended: mpsc::UnboundedSender<(CheckId, Verdict)>,
    wire: Wire,
    /// Where agents of real servers answer, and those that are being asked.
    loaded: mpsc::UnboundedSender<Loaded>,
    asked: BTreeSet<(SocketAddr, Agent)>,
    ipvs: Option<Ipvs>,
    sync: Option<Daemon>,
    /// What it was told to be last; none: nothing yet.
    told: Option<Role>,
    /// Whether its virtual servers may be in the kernel's table.
    is_active: bool,
    /// The services that this director has added to the kernel's table and not removed.
    installed: BTreeSet<Service>,
    scans: Scans,
    /// People's orders, and those that lie in the folder for maintenance.
    orders: Orders,
    maintained: Orders,
    maintenance: Maintenance,
    is_watched: bool,
    stamps: Vec<(PathBuf, Option<SystemTime>)>,
    /// Why there is nothing to go by; none: there is.
    unread: Option<String>,
    /// What the kernel refused last.
    refused: Option<String>,
    /// Virtual addresses that were seen here, and since when all of them are away.
    seen: BTreeSet<IpAddr>,
    away_since: Option<Timestamp>,
    daemon_seen_at: Timestamp,
    warned: BTreeSet<String>,
    /// Whose clients get the virtual address.
    translated: Pairs,
    /// The kernel's listing of the rules for `translated`.
    translation_rules: Vec<Vec<u8>>,
    news: News,
}

/// Serves until it is ended, or not needed any more.
pub(super) async fn serve(folders: Folders, name: &str, place: Place, config: Option<Config>) -> io::Result<()> {
    let (ended, mut ends) = mpsc::unbounded_channel();
    let sync = config.as_ref().and_then(|config| kernel::sync_of(config, name));
    let (alerts, surroundings) = config.map_or_else(Default::default, |config| {
        let surroundings = scripts(&config, &folders).surroundings();
        (config.cluster.alerts, surroundings)
    });
    let news = News::new(name, alerts, surroundings);
    let (loaded, mut loads) = mpsc::unbounded_channel();
    let (said, mut hosts) = mpsc::unbounded_channel();
    let mut process = Process::new(folders, name, place, sync, (ended, loaded), Wire::new(said), news);
    let found = process.read_files().await;
    // What is wrong was logged, and is answered to whoever asks for a start.
    let _ = process.take(found, true);
    process.begin();
    let (asked, mut requests) = mpsc::channel(16);
    // Only now: whoever is heard by it finds what the process before knew.
    tokio::spawn(socket::serve(socket::listen(&process.place.socket())?, asked));
    let (mut terminate, mut hangup) = (signal(SignalKind::terminate())?, signal(SignalKind::hangup())?);
    let mut tick = tokio::time::interval(TICK);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut ticks = 0;
    loop {
        let due = process.director.next_deadline().map(|due| due.since(clock::now()));
        tokio::select! {
            biased;
            Some((request, answer)) = requests.recv() => process.answer(request, answer).await,
            Some((id, verdict)) = ends.recv() => process.input(Input::CheckEnded(id, verdict)),
            Some(said) = hosts.recv() => process.hear(said),
            Some((server, agent, load)) = loads.recv() => process.heard(server, agent, load),
            result = process.scans.finished() => process.on_scan_finished(result),
            () = tokio::time::sleep(due.unwrap_or(TICK)) => process.input(Input::Deadline),
            _ = hangup.recv() => drop(process.reload().await),
            _ = terminate.recv() => break,
            _ = tick.tick() => {
                ticks += 1;
                if !process.tick(ticks).await {
                    break;
                }
            }
        }
    }
    // The table stays: the next process goes on with it.
    std::fs::remove_file(process.place.socket())
}

impl Process {
    fn new(
        folders: Folders,
        name: &str,
        place: Place,
        sync: Option<Daemon>,
        (ended, loaded): (mpsc::UnboundedSender<(CheckId, Verdict)>, mpsc::UnboundedSender<Loaded>),
        wire: Wire,
        news: News,
    ) -> Process {
        let now = clock::now();
        let maintenance = Maintenance::new(&folders.config);
        let (is_active, installed) = (place.may_be_active(), place.load_services());
        Process {
            folders,
            name: name.to_owned(),
            place,
            director: Director::new(now, Vec::new()),
            checker: Arc::default(),
            ended,
            wire,
            loaded,
            asked: BTreeSet::new(),
            ipvs: None,
            sync,
            told: None,
            is_active,
            installed,
            scans: Scans::default(),
            orders: Orders::new(),
            maintained: Orders::new(),
            maintenance,
            is_watched: false,
            stamps: Vec::new(),
            unread: None,
            refused: None,
            seen: BTreeSet::new(),
            away_since: None,
            daemon_seen_at: now,
            warned: BTreeSet::new(),
            translated: Pairs::new(),
            translation_rules: Vec::new(),
            news,
        }
    }

    /// Goes on as the process before it. One that was told nothing yet listens for connections, and leaves the table alone.
    fn begin(&mut self) {
        self.orders = self.saved_orders();
        self.input(Input::Ordered(self.orders.clone()));
        if self.is_active {
            return self.resume();
        }
        if let Err(error) = self.place.note(Role::Watch) {
            tracing::warn!("cannot write to the run directory: {error}");
        }
        match Ipvs::open() {
            Ok(ipvs) => self.ipvs = Some(ipvs),
            Err(error) => tracing::warn!("{}: this machine cannot serve it: {error}", self.name),
        }
        kernel::forwarding_warnings(self.director.servers()).iter().for_each(|why| tracing::warn!("{why}"));
        self.get_ready_to_hear();
        self.run_daemons();
    }

    /// Takes over the virtual servers of the previous process, unless a start or stop command has arrived since.
    fn resume(&mut self) {
        if self.told.is_none()
            && self.is_active
            && let Err(why) = self.install()
        {
            tracing::error!("{}: {why}", self.name);
        }
    }

    async fn read_files(&self) -> Read {
        let (directory, name) = (self.folders.config.clone(), self.name.clone());
        tokio::task::spawn_blocking(move || read(&directory, &name)).await.unwrap_or_default()
    }

    /// Uses what was read; a file with errors changes nothing.
    fn take(&mut self, found: Read, is_first: bool) -> Result<String, String> {
        let stamp = |path: PathBuf| (path.clone(), std::fs::metadata(&path).and_then(|facts| facts.modified()).ok());
        self.stamps = found.files.iter().map(|file| stamp(file.path.clone())).collect();
        let errors = found.errors();
        let Some(balancer) = found.balancer else {
            let why = errors.join("\n");
            tracing::error!("{} was not loaded:\n{why}", self.name);
            if is_first {
                self.unread = Some(why.clone());
            }
            return Err(why);
        };
        self.unread = None;
        (self.maintenance.folder, self.is_watched) = (balancer.maintenance.map(PathBuf::from), balancer.is_watched);
        let virtuals = balancer.servers.iter().filter_map(|server| server.service.address()).map(|it| it.ip());
        self.checker = Arc::new(Checker::new(virtuals.collect()));
        let text = format!("{}: {} virtual servers", self.name, balancer.servers.len());
        if self.told == Some(Role::Own) {
            self.get_ready(&balancer.servers);
        }
        self.input(Input::Reconfigured(balancer.servers));
        self.get_ready_to_hear();
        if self.translate() && !self.translated.is_empty() {
            self.start_takeover_scan();
        }
        Ok(text)
    }

    async fn reload(&mut self) -> Result<String, String> {
        let found = self.read_files().await;
        let result = self.take(found, false);
        if let Ok(text) = &result {
            tracing::info!("reloaded: {text}");
            self.resume();
        }
        result
    }

    fn input(&mut self, input: Input) {
        let mut out = Vec::new();
        self.director.handle(clock::now(), input, &mut out);
        for output in out {
            match output {
                Output::StartCheck(id, check) => {
                    let (checker, ended) = (self.checker.clone(), self.ended.clone());
                    tokio::spawn(async move {
                        let verdict = checker.look(&check).await;
                        // Nobody waits any more where the process ends.
                        let _ = ended.send((id, verdict));
                    });
                }
                Output::Change(changes) => self.change(&changes),
                Output::Run(line, word) => {
                    tokio::spawn(run_command(line, word));
                }
                Output::Tell(event) => self.news.take(event, self.told == Some(Role::Own)),
            }
        }
    }

    /// Updates the rules that give FULLNAT clients the virtual address. Returns true if they have changed.
    fn translate(&mut self) -> bool {
        let is_owner = self.director.role() == Role::Own;
        let wanted = if is_owner { translate::pairs(self.director.servers()) } else { Pairs::new() };
        wanted != self.translated && self.install_translation(wanted)
    }

    /// Restores the rules if a firewall reload has removed them, or replaced them with saved ones.
    fn repair_translation(&mut self) {
        if translate::installed_rules(self.place.name()).is_ok_and(|rules| rules != self.translation_rules) {
            self.warn(format!("{}: another program changed the nftables rules for FULLNAT; restoring them", self.name));
            self.install_translation(self.translated.clone());
        }
    }

    fn install_translation(&mut self, wanted: Pairs) -> bool {
        if let Err(error) = translate::set(self.place.name(), &wanted) {
            self.warn(format!("FULLNAT does not work: the kernel refuses to translate: {error}"));
            return false;
        }
        self.translated = wanted;
        self.translation_rules = translate::installed_rules(self.place.name()).unwrap_or_default();
        true
    }

    fn get_ready_to_hear(&self) {
        if self.ipvs.is_some() {
            kernel::ready_to_hear(self.director.servers()).iter().for_each(|why| tracing::warn!("{why}"));
        }
    }

    fn get_ready(&self, servers: &[VirtualServer]) {
        kernel::ready(servers).iter().for_each(|why| tracing::warn!("{why}"));
    }

    /// Says what goes on to be wrong only once.
    fn warn(&mut self, why: String) {
        if self.warned.insert(why.clone()) {
            tracing::warn!("{why}");
        }
    }

    fn look_at_table(&mut self) -> Result<(), String> {
        let Some(ipvs) = &self.ipvs else { return Ok(()) };
        let table = kernel::table(ipvs).map_err(|error| format!("the kernel's table cannot be read: {error}"))?;
        self.input(Input::TableSeen(table));
        Ok(())
    }

    fn run_daemons(&mut self) {
        let Some((ipvs, sync)) = self.ipvs.as_ref().zip(self.sync.as_ref()) else { return };
        if let Err(error) = kernel::run_daemons(ipvs, &self.folders.run, sync) {
            self.warn(format!("a takeover will drop connections: no sync daemon on {}: {error}", sync.interface));
        }
    }

    /// Looks at what sends no event. False: it is not needed any more.
    async fn tick(&mut self, ticks: u64) -> bool {
        if self.is_watched && self.stamps.iter().any(|(path, stamp)| modified(path) != *stamp) {
            drop(self.reload().await);
        }
        if let Some(found) = self.maintenance.look() {
            self.maintained = found;
            self.order();
        }
        self.ask_agents();
        self.wire.ask(self.director.servers());
        if self.told == Some(Role::Own) {
            self.look_at_addresses();
        }
        self.schedule_scans(self.told == Some(Role::Own));
        if !self.translated.is_empty() || ticks.is_multiple_of(TABLE_TICKS) {
            self.repair_translation();
        }
        if !ticks.is_multiple_of(TABLE_TICKS) {
            return true;
        }
        if self.told == Some(Role::Own)
            && let Err(why) = self.look_at_table()
        {
            self.warn(why);
        }
        self.run_daemons();
        let now = clock::now();
        if UnixStream::connect(self.folders.run.join("control")).is_ok() {
            self.daemon_seen_at = now;
        }
        self.is_active || now.since(self.daemon_seen_at) < ORPHANED
    }

    /// A table without its addresses would spread what another director sends to this machine as to a real server.
    fn look_at_addresses(&mut self) {
        // A failed query does not mean that the addresses have left.
        let Ok(here) = kernel::addresses() else { return };
        let own = self.director.servers().iter().filter_map(|server| server.service.address()).map(|it| it.ip());
        let present: BTreeSet<IpAddr> = own.filter(|ip| here.contains(ip)).collect();
        let now = clock::now();
        if present.is_empty() && !self.seen.is_empty() {
            let since = *self.away_since.get_or_insert(now);
            if self.director.role() == Role::Own && now.since(since) >= GONE {
                tracing::warn!("{}: its addresses have left this machine; emptying the IPVS table", self.name);
                self.input(Input::Role(Role::Watch));
            }
            return;
        }
        self.away_since = None;
        self.seen.extend(present);
        if self.director.role() == Role::Watch {
            self.input(Input::Role(Role::Own));
        }
    }

    /// Every agent that has answered is asked again.
    fn ask_agents(&mut self) {
        let all = self.director.servers().iter().flat_map(|server| &server.servers);
        let agents: BTreeSet<(SocketAddr, Agent)> =
            all.filter_map(|real| Some((real.address, real.agent.clone()?))).collect();
        for (server, agent) in agents {
            if self.asked.insert((server, agent.clone())) {
                let (checker, loaded) = (self.checker.clone(), self.loaded.clone());
                tokio::spawn(async move {
                    let load = checker.load(server, &agent).await;
                    // Nobody waits any more where the process ends.
                    let _ = loaded.send((server, agent, load));
                });
            }
        }
    }

    fn hear(&mut self, said: Said) {
        for input in self.wire.hear(said) {
            self.input(input);
        }
    }

    fn heard(&mut self, server: SocketAddr, agent: Agent, load: Result<Load, String>) {
        self.asked.remove(&(server, agent.clone()));
        if let Err(why) = &load {
            self.warn(format!("the agent of {server} does not report its load, so its full weight is used: {why}"));
        }
        self.input(Input::Loaded(server, agent, load.ok()));
    }
}

fn modified(path: &std::path::Path) -> Option<SystemTime> {
    std::fs::metadata(path).and_then(|facts| facts.modified()).ok()
}

async fn run_command(line: String, word: &'static str) {
    let mut words = line.split_whitespace().map(str::to_owned);
    let Some(program) = words.next() else { return };
    let arguments: Vec<String> = words.chain([word.to_owned()]).collect();
    if let Err(why) = command(&program, &arguments, COMMAND).await {
        tracing::warn!("`{line} {word}`: {why}");
    }
}
