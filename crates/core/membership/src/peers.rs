//! A map of peers by name. Every packet causes many lookups, so the names are stored contiguously.

use crate::PeerView;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use hearth_types::NodeName;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The peers, ordered by name. They are serialised as a map.
#[derive(Clone, Debug)]
pub(crate) struct PeerMap {
    names: Vec<NodeName>,
    /// The view of each peer, in the order of `names`.
    views: Vec<PeerView>,
}

impl PeerMap {
    /// Creates an empty view for each name.
    pub(crate) fn new(names: &[NodeName]) -> PeerMap {
        let mut peers = PeerMap { names: Vec::new(), views: Vec::new() };
        names.iter().for_each(|name| peers.add(name));
        peers
    }

    /// Adds a peer unless it is already present.
    pub(crate) fn add(&mut self, name: &NodeName) {
        if let Err(index) = self.names.binary_search(name) {
            self.names.insert(index, name.clone());
            self.views.insert(index, PeerView::new());
        }
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&NodeName) -> bool) {
        let mut names = self.names.iter();
        self.views.retain(|_| names.next().is_some_and(&keep));
        self.names.retain(keep);
    }

    /// Returns the index of a peer. A linear search is enough for at most 95 names of a few machine words each.
    #[inline]
    fn index_of(&self, name: &NodeName) -> Option<usize> {
        self.names.iter().position(|candidate| candidate == name)
    }

    #[inline]
    pub(crate) fn get(&self, name: &NodeName) -> Option<&PeerView> {
        self.views.get(self.index_of(name)?)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, name: &NodeName) -> Option<&mut PeerView> {
        let index = self.index_of(name)?;
        self.views.get_mut(index)
    }

    #[inline]
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&NodeName, &PeerView)> + Clone {
        self.names.iter().zip(&self.views)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&NodeName, &mut PeerView)> {
        self.names.iter().zip(&mut self.views)
    }
}

impl Serialize for PeerMap {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de> Deserialize<'de> for PeerMap {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<PeerMap, D::Error> {
        // Going through a map sorts the names and removes duplicates, whatever the input.
        let (names, views) = BTreeMap::deserialize(deserializer)?.into_iter().unzip();
        Ok(PeerMap { names, views })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeSet;

    /// Harm: the state of one peer is mistaken for that of another.
    #[test]
    fn every_name_keeps_its_view_when_peers_are_added_and_removed() {
        let mut names: BTreeSet<NodeName> = ["node-0011", "c", "a"].map(NodeName::from).into();
        let mut peers = PeerMap::new(&names.iter().rev().cloned().collect::<Vec<_>>());
        for (number, name) in ["b", "node-0012", "node-0010", "a", "d"].map(NodeName::from).iter().enumerate() {
            peers.add(name);
            names.insert(name.clone());
            peers.iter_mut().for_each(|(name, peer)| peer.last_received_at.0 = name.as_str().len() as u64 * 100);
            let removed = names.iter().nth(number).cloned();
            peers.retain(|name| Some(name) != removed.as_ref());
            names.retain(|name| Some(name) != removed.as_ref());
            assert!(peers.iter().map(|(name, _)| name).eq(&names), "{peers:?}");
            let expected = |name: &NodeName| name.as_str().len() as u64 * 100;
            assert!(
                names.iter().all(|name| peers.get(name).is_some_and(|peer| peer.last_received_at.0 == expected(name)))
            );
            assert!(removed.is_none_or(|removed| peers.get(&removed).is_none() && peers.get_mut(&removed).is_none()));
        }
    }
}
