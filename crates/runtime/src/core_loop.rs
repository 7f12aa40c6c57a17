//! The core loop: it owns the controller, the media and the gate; `threads.rs` says who runs it.
//!
//! Each turn feeds what is due by the clock first, then a bounded number of packets, then the rest, so that no flood
//! holds up a timer. It never waits for a disk, a process or a client (R-WIRE-7, R-LEDGER-3).

mod hearing;
mod obey;

use crate::addresses::{LeaseEnd, ListInbox};
use crate::clock;
use crate::gatekeeper::Gatekeeper;
use crate::messages::{Mailbox, News, Persist, Reloaded, ToMain};
use crate::peers::PeerAddresses;
use crate::priority::Priority;
use crate::recorder::Recorder;
use crate::refused::RefusedCount;
use crate::rhythm::Rhythm;
use crate::self_fence::Trigger;
use crate::signers::Signers;
use crate::voice::{SharedVoice, Voice};
use crate::volatile::LeaseFile;
use crate::waiting::Waiting;
use crate::watchdog::WatchdogThread;
use hearth_controller::{AddressDuties, Controller, Input, Next, Output, PersistBarrier, Precedence};
use hearth_types::Timestamp;
use std::collections::VecDeque;
use std::os::fd::AsFd;
use std::sync::mpsc;
use std::time::Duration;

/// Other news between two looks at the clock.
const NEWS: usize = 64;
/// How long nothing but beats must have come before a node counts as resting: what follows a change comes within it.
const CALM: Duration = Duration::from_secs(1);

/// After computing the address duties, the loop waits this many times as long before it does so again. Otherwise a move of
/// a thousand addresses would compute them a thousand times.
const DUTIES_PAUSE_FACTOR: u32 = 50;
const DUTIES_PAUSE_MAX: Duration = Duration::from_millis(100);

/// What a thread does with the loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    /// Only what is slight, until something else comes.
    Resting,
    /// Everything, until all has been slight for a while.
    Deciding,
}

/// Everything the loop owns.
pub(crate) struct Core {
    pub(crate) controller: Controller,
    pub(crate) voice: SharedVoice,
    pub(crate) peers: PeerAddresses,
    pub(crate) gate: Gatekeeper,
    pub(crate) lease: LeaseFile,
    pub(crate) watchdog: WatchdogThread,
    /// What resets the machine, or why it cannot be used; none: ha.cf does not ask for it.
    pub(crate) trigger: Option<Result<Trigger, String>>,
    pub(crate) mailbox: Mailbox,
    pub(crate) orders: tokio::sync::mpsc::UnboundedSender<ToMain>,
    pub(crate) persists: mpsc::Sender<Persist>,
    pub(crate) priority: Priority,
    pub(crate) recorder: Option<Recorder>,
    pub(crate) client_lists: ListInbox,
    pub(crate) lease_end: LeaseEnd,
}

pub(crate) struct Loop {
    core: Core,
    held: PersistBarrier,
    refused: RefusedCount,
    signers: Signers,
    rhythm: Rhythm,
    inputs: VecDeque<Input>,
    out: Vec<Output>,
    pace: Pace,
    /// When the last input came that is not slight. None: one has come to the resting thread, which must hand the loop over.
    stirred_at: Option<Timestamp>,
    /// What waits for that handover, in order.
    put_off: VecDeque<News>,
    /// Whether more waits already than the last turn took.
    more: bool,
    waiting: Waiting,
    /// Whether the mailbox has something to read, by the last wait; what has nothing costs no system call. Gate and media
    /// know it for themselves.
    has_news: bool,
    /// Whether any medium is open, as the controller was told.
    listens: bool,
    /// The duties that the main thread was last given.
    duties: Option<AddressDuties>,
    /// Whether resources were active here, as the main thread was last notified.
    holds_resources: bool,
    /// Whether either may have changed since.
    are_duties_stale: bool,
    /// The earliest time at which they are computed again.
    duties_due_at: Timestamp,
    /// Present if `HEARTH_CHECK_INVARIANTS` is set, as it is in the tests.
    invariants: Option<hearth_controller::InvariantChecker>,
    halted: bool,
}

impl Loop {
    /// Opens the media, and has the controller say what it wants: heartbeats, probes, its first persist.
    ///
    /// # Errors
    /// The kernel refuses a timer.
    pub(crate) fn begin(core: Core) -> std::io::Result<Loop> {
        let mut this = Loop {
            core,
            held: PersistBarrier::default(),
            refused: RefusedCount::default(),
            signers: Signers::default(),
            rhythm: Rhythm::default(),
            inputs: VecDeque::new(),
            out: Vec::new(),
            pace: Pace::Deciding,
            stirred_at: None,
            put_off: VecDeque::new(),
            more: true,
            waiting: Waiting::new()?,
            has_news: false,
            listens: true,
            duties: None,
            holds_resources: false,
            are_duties_stale: true,
            duties_due_at: Timestamp::ZERO,
            invariants: std::env::var_os("HEARTH_CHECK_INVARIANTS").map(|_| Default::default()),
            halted: false,
        };
        let mut voice = this.core.voice.take();
        voice.media.follow(this.core.peers.local().clone(), this.core.controller.keepalive());
        voice.mend(false);
        drop(voice);
        crate::secrets::collect_names(this.core.controller.resource_names());
        this.feed(Input::Deadline);
        this.tell_trigger();
        Ok(this)
    }

    /// Turns until the controller halts, or until the other pace is wanted.
    ///
    /// # Errors
    /// The kernel refuses a timer or a wait.
    pub(crate) fn run(&mut self, pace: Pace) -> std::io::Result<()> {
        self.pace = pace;
        self.stirred_at.get_or_insert_with(clock::now);
        while let Some(news) = self.put_off.pop_front() {
            self.take(news);
        }
        while !self.halted {
            self.feed_inputs();
            self.publish_duties();
            let is_calm = |at: Timestamp| pace == Pace::Deciding && clock::now().since(at) > CALM;
            if self.stirred_at.is_none_or(is_calm) {
                break;
            }
            self.wait()?;
            self.turn();
        }
        self.publish_duties();
        Ok(())
    }

    /// Passes changed duties to the main thread. Computing them takes time, so the resting thread hands the loop over instead.
    fn publish_duties(&mut self) {
        if !self.are_duties_stale {
            return;
        }
        let began = clock::now();
        if !self.halted && (!self.may_do(began, false) || began < self.duties_due_at) {
            return;
        }
        self.are_duties_stale = false;
        let holds_resources = self.core.controller.holds_resources();
        if std::mem::replace(&mut self.holds_resources, holds_resources) != holds_resources {
            // Fails only when the main thread has ended, which ends the daemon.
            let _ = self.core.orders.send(ToMain::HoldsResources(holds_resources));
        }
        let duties = self.core.controller.address_duties();
        if self.duties.as_ref() != Some(&duties) {
            self.duties = Some(duties.clone());
            // Fails only when the main thread has ended, which ends the daemon.
            let _ = self.core.orders.send(ToMain::Duties(Box::new(duties)));
        }
        self.duties_due_at = began + (clock::now().since(began) * DUTIES_PAUSE_FACTOR).min(DUTIES_PAUSE_MAX);
    }

    pub(crate) fn has_halted(&self) -> bool {
        self.halted
    }

    /// Only an orderly end comes here: nothing runs that the gate would have to keep silent.
    pub(crate) fn finish(self) {
        let Core { gate, watchdog, recorder, .. } = self.core;
        gate.close();
        watchdog.finish();
        recorder.into_iter().for_each(Recorder::finish);
    }

    /// Notes whether what comes next is slight; false if it is for the other thread. So is all that comes behind it.
    fn may_do(&mut self, now: Timestamp, is_slight: bool) -> bool {
        if !is_slight {
            self.stirred_at = (self.pace == Pace::Deciding).then_some(now);
        }
        self.stirred_at.is_some()
    }

    fn turn(&mut self) {
        self.on_time();
        self.more = self.packets();
        self.on_time();
        self.more |= self.news();
        let now = clock::now();
        if !self.may_do(now, !self.more && !self.core.gate.is_touched()) {
            // The rest of this turn is not to wait for a wake.
            self.more = true;
            return;
        }
        let mut voice = self.core.voice.take();
        let Voice { media, changes, .. } = &mut *voice;
        media.pump(now, changes);
        if media.next_deadline().is_some_and(|due| now >= due) {
            voice.mend(false);
        }
        let listens = voice.media.listens();
        drop(voice);
        for input in self.core.gate.look() {
            self.feed(input);
        }
        self.tell_links();
        if std::mem::replace(&mut self.listens, listens) != listens {
            self.feed(Input::Listening(listens));
        }
        for input in self.refused.due(now) {
            self.feed(input);
        }
        if let Some(recorder) = &mut self.core.recorder {
            recorder.look(now);
        }
    }

    fn tell_links(&mut self) {
        let changes = std::mem::take(&mut self.core.voice.take().changes);
        for (link, trouble) in changes {
            self.feed(Input::LinkChanged { link, trouble });
        }
    }

    fn on_time(&mut self) {
        if self.core.controller.next_deadline().is_some_and(|(due, _)| clock::now() >= due) {
            self.feed(Input::Deadline);
        }
    }

    fn news(&mut self) -> bool {
        if !self.has_news {
            return false;
        }
        for _ in 0..NEWS {
            let Some(news) = self.core.mailbox.take() else { return false };
            self.take(news);
        }
        true
    }

    fn take(&mut self, news: News) {
        if !matches!(news, News::Input(_) | News::ClientList(_)) && !self.may_do(clock::now(), false) {
            return self.put_off.push_back(news);
        }
        match news {
            News::Input(input) => self.feed(*input),
            News::ClientList(bytes) => self.core.voice.take().send_client_list(self.core.peers.local().clone(), bytes),
            News::Interfaces => {
                self.core.voice.take().mend(true);
                self.core.gate.interfaces_changed();
            }
            News::MayReload(asked) => {
                let (now, deadtime) = (clock::now(), asked.config.cluster.timing.deadtime);
                let mut objections = self.core.controller.objections(now, &asked.config);
                objections.extend(self.signers.objections(now, deadtime, &asked.keys_gone));
                // Whoever asked and did not wait takes nothing over.
                let _ = asked.answer.send((objections, self.core.controller.review(&asked.config, &asked.lacking)));
            }
            News::Reconfigured(reloaded) => self.reconfigure(*reloaded),
            News::Persisted(ticket, result) => {
                let lost = result.is_err();
                self.feed(match result {
                    Ok(()) => Input::Persisted { ticket },
                    Err(error) => Input::PersistFailed { ticket, error },
                });
                let controller = &self.core.controller;
                let taken_back = self.held.take_back(ticket, |order| lost || controller.is_still_right(order));
                self.inputs.extend(taken_back);
                for next in self.held.release(ticket, lost) {
                    match next {
                        Next::Do(output) => self.execute(output),
                        Next::Tell(input) => self.inputs.push_back(input),
                    }
                }
            }
        }
    }

    /// New files. What is known by the old numbers of links is told before they change.
    fn reconfigure(&mut self, reloaded: Reloaded) {
        let Reloaded { config, precedence, ring, ports, gate, trigger } = reloaded;
        for input in self.refused.all() {
            self.feed(input);
        }
        self.tell_links();
        let mut voice = self.core.voice.take();
        (voice.ring, voice.timing) = (ring, config.cluster.timing);
        voice.sealed.forget();
        voice.media.change(&config.cluster.media, ports);
        voice.media.follow(config.cluster.local.clone(), config.cluster.timing.keepalive);
        drop(voice);
        self.core.peers.change(&config.cluster.nodes);
        self.core.priority.change(config.cluster.realtime.then_some(config.cluster.rtprio));
        if let Some(gate) = gate {
            // It stands before a heartbeat says so; the beat that follows lets what is held answer.
            for input in self.core.gate.stand(gate) {
                self.feed(input);
            }
        }
        let opened = self.core.voice.take().media.mend(clock::now(), false);
        let kept = self.core.trigger.take().filter(|_| config.cluster.self_fence.is_some());
        self.core.trigger = trigger.map(Ok).or(kept);
        self.feed(match precedence {
            Precedence::UnlessOutdated => Input::Reconfigured(Box::new(config)),
            precedence => Input::Installed { config: Box::new(config), precedence },
        });
        self.tell_trigger();
        self.core.voice.take().changes.extend(opened);
    }

    fn feed_inputs(&mut self) {
        while let Some(input) = self.inputs.pop_front() {
            self.feed(input);
        }
    }

    fn feed(&mut self, input: Input) {
        let now = clock::now();
        let is_slight = self.core.controller.is_slight(now, &input)
            && self.core.gate.is_slight()
            && !self.core.recorder.as_ref().is_some_and(|recorder| recorder.may_copy(now));
        if !self.may_do(now, is_slight) {
            return self.put_off.push_back(News::Input(Box::new(input)));
        }
        let repeated = self.core.voice.take().repeater.untold();
        if let Some(repeated) = repeated {
            self.handle(now, repeated);
        }
        self.handle(now, input);
    }

    fn wait(&mut self) -> std::io::Result<()> {
        let voice = self.core.voice.take();
        let due = [
            self.core.controller.next_deadline().map(|(due, _)| due),
            voice.media.next_deadline(),
            self.refused.next_deadline(),
            self.are_duties_stale.then_some(self.duties_due_at),
            self.core.recorder.as_ref().and_then(Recorder::next_deadline),
        ];
        let only_looks = self.more || !voice.changes.is_empty();
        self.waiting.follow((self.core.mailbox.as_fd(), self.core.gate.as_fd()), &voice.media)?;
        drop(voice);
        let ready = self.waiting.wait(due.into_iter().flatten().min(), only_looks)?;
        self.core.voice.take().media.set_readable(ready.ports);
        // News that were left for this turn may have no wake of their own any more.
        self.has_news = ready.news || self.more;
        if ready.gate {
            self.core.gate.set_touched();
        }
        Ok(())
    }
}
