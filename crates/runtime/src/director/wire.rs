//! Asks the hosts of real servers on this machine's wires whether they are there: checks know it only by their timeouts.

use crate::clock;
use hearth_director::balance::VirtualServer;
use hearth_director::{HOSTS_MAX, Hosts, Input, ROUND};
use hearth_net::{AskEvent, Asker, Question, Snapshot};
use hearth_types::Timestamp;
use std::collections::BTreeSet;
use std::net::IpAddr;
use tokio::sync::mpsc;

/// What came of asking, and when.
pub(super) type Said = (Timestamp, AskEvent<IpAddr>);

pub(super) struct Wire {
    /// None: this machine may not ask.
    asker: Option<Asker<IpAddr>>,
    questions: Vec<Question<IpAddr>>,
    hosts: Hosts,
}

impl Wire {
    /// Asks nobody yet; what comes of it will go to `said`.
    pub(super) fn new(said: mpsc::UnboundedSender<Said>) -> Wire {
        // Nobody waits any more where the process ends.
        let asker = Asker::telling(|| {}, move |event| drop(said.send((clock::now(), event))));
        if let Err(error) = &asker {
            tracing::warn!("cannot send ARP probes, so only health checks will detect a dead host: {error}");
        }
        let asker = asker.ok().inspect(|asker| asker.set_period(ROUND));
        Wire { asker, questions: Vec::new(), hosts: Hosts::default() }
    }

    /// Asks for the hosts of these from now on, as far as they are neighbours now.
    pub(super) fn ask(&mut self, servers: &[VirtualServer]) {
        // If the kernel does not say what there is, the next look does.
        let Some((asker, snapshot)) = self.asker.as_ref().zip(Snapshot::read().ok()) else { return };
        let hosts: BTreeSet<IpAddr> =
            servers.iter().flat_map(|server| &server.servers).map(|real| real.check.ip).collect();
        let neighbours = hosts.into_iter().filter_map(|ip| Question::neighbour(ip, ip, &snapshot));
        let mut questions: Vec<Question<IpAddr>> = neighbours.take(HOSTS_MAX).collect();
        if questions.len() == 1 {
            questions.clear(); // No other one could show that this machine hears.
        }
        if questions != self.questions {
            let places = questions.iter().filter_map(|question| Some((question.ip, question.interface.clone()?)));
            self.hosts.set(places);
            asker.set(questions.clone());
            self.questions = questions;
        }
    }

    /// What follows for the director.
    pub(super) fn hear(&mut self, (at, event): Said) -> Vec<Input> {
        match event {
            AskEvent::Asked { keys } => return self.hosts.asked(at, &keys),
            AskEvent::Answered { key, .. } => self.hosts.answered(key),
            AskEvent::Proxy { key, .. } => self.hosts.was_another(key),
            // Who was not asked is not accused.
            AskEvent::Trouble { .. } => {}
        }
        Vec::new()
    }
}
