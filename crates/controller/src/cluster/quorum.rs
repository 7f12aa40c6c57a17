//! What more than two machines judge together: who is alive, whether there is a majority, and how a node that does not
//! hear the DC takes part (R-LEASE-2, R-LEDGER-2).

use crate::cluster::Cluster;
use hearth_cib::{NodeRecord, Record, Voter};
use hearth_types::{Index, NodeName};
use hearth_wire::Heartbeat;

/// By what a node goes on when others fall silent. Files and record may disagree while the list of nodes changes: what the
/// epoch itself binds to is asked of [`Cluster::has_leases`], who the other one of two is by the record of
/// [`Cluster::other_of_two`].
pub(crate) enum Protocol<'a> {
    /// ha.cf lists nobody else.
    Single,
    /// Of two: by a permit.
    Pair(&'a NodeName),
    /// Of three and more: by a majority of the voters. No permit but a fence exists.
    Majority,
}

impl Cluster {
    /// What applies by ha.cf.
    pub(crate) fn protocol(&self) -> Protocol<'_> {
        let nodes = &self.config.cluster.nodes;
        match nodes.iter().find(|name| **name != self.local) {
            _ if nodes.len() > 2 => Protocol::Majority,
            Some(peer) => Protocol::Pair(peer),
            None => Protocol::Single,
        }
    }

    /// Whether voters judge together, by ha.cf.
    pub(crate) fn is_many(&self) -> bool {
        matches!(self.protocol(), Protocol::Majority)
    }

    /// The other one of two, by ha.cf.
    pub(crate) fn peer(&self) -> Option<NodeName> {
        match self.protocol() {
            Protocol::Pair(peer) => Some(peer.clone()),
            Protocol::Single | Protocol::Majority => None,
        }
    }

    /// Whether three or more vote in this epoch, whatever ha.cf lists: what is lost among them a majority has called so.
    pub(crate) fn has_leases(&self) -> bool {
        self.ledger.record().is_some_and(Record::has_leases)
    }

    /// The other machine by what is agreed, where that names two; ha.cf may list more here by now.
    pub(crate) fn other_of_two(&self) -> Option<NodeName> {
        let agreed = self.ledger.record().map(|record| &record.node_order).filter(|agreed| agreed.len() == 2)?;
        agreed.iter().find(|name| **name != self.local).cloned()
    }

    /// The other one of two machines, by ha.cf or by what is agreed.
    pub(crate) fn only_other(&self) -> Option<NodeName> {
        self.peer().or_else(|| self.other_of_two())
    }

    /// The newest heartbeat of another voter that is heard two-way in our epoch, under the identity that votes.
    pub(crate) fn voter_heartbeat(&self, voter: &Voter) -> Option<&Heartbeat> {
        self.voter_heartbeat_that(voter, |_| true)
    }

    /// The newest heartbeat of a voter that counts and for which `says` holds. `says` is asked first: it is the cheaper question,
    /// and most of the time the answer is no.
    fn voter_heartbeat_that(&self, voter: &Voter, says: impl Fn(&Heartbeat) -> bool) -> Option<&Heartbeat> {
        let peer = self.members.peer(&voter.name)?;
        let said = peer.last_heartbeat.as_deref().filter(|claimed| says(claimed))?;
        let ours = said.identity == voter.identity && said.epoch.as_ref() == self.ledger.epoch();
        let counts = ours && peer.is_alive() && !peer.is_cloned() && self.rolled_back_by(said).is_none();
        counts.then_some(said)
    }

    /// How many voters say so: this node by `own`, the others by their newest statement.
    pub(crate) fn count_voters(&self, own: bool, says: impl Fn(&Heartbeat) -> bool) -> usize {
        let Some(record) = self.ledger.record() else { return 0 };
        let says_so = |voter: &&Voter| match voter.name == self.local {
            true => own && self.ledger.is_voting(),
            false => self.voter_heartbeat_that(voter, &says).is_some(),
        };
        record.voters.iter().filter(says_so).count()
    }

    pub(crate) fn is_majority(&self, count: usize) -> bool {
        self.ledger.record().is_some_and(|record| count >= record.majority())
    }

    /// A machine under that name that has no epoch and another identity than the record knows, or has given its epoch up
    /// because it cannot speak the wire version in use (R-WIRE-6): what it was is gone.
    pub(crate) fn is_another(&self, node: &NodeName) -> bool {
        let claimed =
            self.members.peer(node).filter(|peer| peer.is_alive()).and_then(|peer| peer.last_heartbeat.as_ref());
        let known = || self.ledger.record()?.nodes.get(node)?.identity;
        claimed.is_some_and(|it| {
            it.epoch.is_none() && known().is_some_and(|known| known != it.identity || self.is_refused(node))
        })
    }

    /// What this node's own word counts for among the voters.
    pub(crate) fn count_own(&self, says: bool) -> usize {
        usize::from(says && self.ledger.is_voting())
    }

    /// For a majority of voters it is alive; a voter is so for itself while any other hears it.
    pub(crate) fn is_alive_for_majority(&self, node: &NodeName) -> bool {
        let own = *node == self.local || (self.members.is_alive(node) && !self.is_another(node));
        let others = self.count_voters(own, |heartbeat| heartbeat.from != *node && heartbeat.says_alive(node));
        let votes = self.ledger.record().is_some_and(|record| record.voters.iter().any(|voter| voter.name == *node));
        let itself = usize::from(others > 0 && votes && *node != self.local);
        self.is_majority(others + itself)
    }

    /// Whether a majority of voters is heard in our epoch; of two voters the other one, whatever it has heard of by now.
    pub(crate) fn has_quorum(&self) -> bool {
        let is_heard = match self.protocol() {
            Protocol::Majority => {
                return self.known_dc().is_some() && self.is_majority(self.count_voters(true, |_| true));
            }
            Protocol::Pair(peer) => self.members.is_alive(peer),
            Protocol::Single => false,
        };
        // The log of the last voter that is left still names the leader that it lost, or itself.
        self.ledger.dc().is_some() && (self.ledger.is_sole() || is_heard)
    }

    /// The leader as far as anybody has told us: by our own log, or by the heartbeats of others.
    pub(crate) fn known_dc(&self) -> Option<NodeName> {
        let own = self.ledger.dc().filter(|dc| *dc == self.local || self.members.is_alive(dc));
        own.or_else(|| {
            let voters = self.ledger.record().filter(|_| self.is_many())?.voters.iter();
            voters.filter_map(|voter| self.voter_heartbeat(voter)?.dc.clone()).find(|dc| *dc != self.local)
        })
        .or_else(|| self.ledger.dc().filter(|_| !self.is_many()))
    }

    /// Whether this voter is told what is decided, and goes by whom the others follow and hear. [Else two that do not hear each other
    /// would depose each other for ever.]
    pub(crate) fn follows_others(&self) -> bool {
        self.ledger.is_told() && self.known_dc().is_some_and(|dc| self.is_alive_for_majority(&dc))
    }

    /// Whether this node hears who leads, and that one says so: it may have been deposed by one that it does not hear. A node that
    /// leads itself does not count: nobody knows more than it does.
    pub(crate) fn hears_the_leader(&self) -> bool {
        let Some(leader) = self.ledger.leader() else { return false };
        let says_so =
            self.members.peer(&leader).filter(|peer| peer.is_alive()).and_then(|peer| peer.last_heartbeat.as_ref());
        says_so.is_some_and(|claimed| claimed.dc.as_ref() == Some(&leader))
    }

    /// Notes from which index on nodes have the admission that the record shows; zero for what was there at the start.
    pub(crate) fn note_admissions(&mut self) {
        let Some(record) = self.ledger.record() else { return };
        let known = std::mem::take(&mut self.admissions);
        let admission = |(name, node): (&NodeName, &NodeRecord)| {
            let since = match known.get(name) {
                Some((admission, since)) if *admission == node.admission => *since,
                Some(_) => record.applied,
                None => Index(0),
            };
            (name.clone(), (node.admission, since))
        };
        self.admissions = record.nodes.iter().map(admission).collect();
    }

    /// Who is heard by a majority of voters is there, though the DC itself may not hear it.
    pub(crate) fn is_there(&self, name: &NodeName) -> bool {
        self.members.is_alive(name) || (self.is_many() && self.is_alive_for_majority(name))
    }

    /// All other machines, also those that only what is agreed names, and ha.cf here does not: others may hear them.
    pub(crate) fn others(&self) -> impl Iterator<Item = &NodeName> {
        let named = &self.config.cluster.nodes;
        let record = self.ledger.record().filter(|record| record.node_order != *named);
        let unlisted = record.into_iter().flat_map(|record| &record.node_order);
        let unlisted = unlisted.filter(|name| !named.contains(name) && **name != self.local);
        self.members.peers().map(|(name, _)| name).chain(unlisted)
    }

    /// `the peer` or its like, for the middle of a sentence.
    pub(crate) fn whom_it_needs(&self) -> String {
        self.only_other().map_or_else(|| "the other nodes".to_owned(), |other| other.to_string())
    }

    pub(crate) fn waits_for(&self) -> String {
        let others = self.config.cluster.nodes.iter().filter(|name| **name != self.local);
        let silent: Vec<&str> = others.filter(|name| !self.members.is_alive(name)).map(NodeName::as_str).collect();
        match silent[..] {
            [] => "the nodes are joining".to_owned(),
            _ => format!("no heartbeat from {}; start hearthd there, or check the heartbeat links", silent.join(", ")),
        }
    }
}
