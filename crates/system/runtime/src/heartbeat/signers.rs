//! Tracks the key that each peer signs with.
//!
//! Rule R-WIRE-3: The sender signs with the key that `auth` selects, and the receiver verifies with the key that the
//! packet names. A reload must not remove a key that a live peer is still using, or that peer would count as dead.

use hearth_config::Keys;
use hearth_types::{NodeName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The key index and arrival time of each peer's newest heartbeat.
#[derive(Default)]
pub(crate) struct PeerKeys(BTreeMap<NodeName, (u8, Timestamp)>);

impl PeerKeys {
    /// Records that a peer's heartbeat was authenticated with `key`. The map is bounded, because authenticated packets
    /// name only nodes of the cluster.
    pub(crate) fn on_heartbeat(&mut self, now: Timestamp, peer: &NodeName, key: u8) {
        match self.0.get_mut(peer) {
            Some(last) => *last = (key, now),
            None => drop(self.0.insert(peer.clone(), (key, now))),
        }
    }

    /// Returns a reason to refuse a reload for each peer that has signed with a `removed` key within `deadtime`.
    pub(crate) fn reload_refusal_reasons(
        &self,
        now: Timestamp,
        deadtime: Duration,
        removed: &BTreeSet<u8>,
    ) -> Vec<String> {
        let affected = self.0.iter().filter(|(_, (key, at))| removed.contains(key) && now.since(*at) < deadtime);
        let describe = |(peer, (key, _)): (&NodeName, &(u8, Timestamp))| {
            format!(
                "{peer} still signs with key {key}, which the new authkeys removes or changes, so its packets would be \
                 refused and it would be declared dead; undo the edit and use `hearth key rotate`, or set `auth` to \
                 another key that all nodes have, reload {peer}, and then remove key {key}"
            )
        };
        affected.map(describe).collect()
    }
}

/// Returns the indexes of the keys that `new` lacks, or has with a different text or method.
pub(crate) fn removed_keys(old: &Keys, new: &Keys) -> BTreeSet<u8> {
    old.keys.iter().filter(|(index, key)| new.keys.get(index) != Some(key)).map(|(index, _)| *index).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_config::{Key, KeyMethod};

    const DEADTIME: Duration = Duration::from_millis(500);

    fn keys(texts: &[(u8, &str)]) -> Keys {
        let key = |text: &str| Key { method: KeyMethod::Sha256, text: text.into() };
        Keys { signing: 1, keys: texts.iter().map(|(index, text)| (*index, key(text))).collect() }
    }

    #[test]
    fn r_wire_3_key_that_a_live_peer_signs_with_is_not_removed() {
        let (mut peer_keys, now) = (PeerKeys::default(), Timestamp(1_000_000_000));
        let both = keys(&[(1, "old"), (2, "new")]);
        peer_keys.on_heartbeat(now, &"b".into(), 1);
        // Key 1 is removed, or replaced by a different key with the same index.
        for new_keys in [keys(&[(2, "new")]), keys(&[(1, "other"), (2, "new")])] {
            let reasons = peer_keys.reload_refusal_reasons(now, DEADTIME, &removed_keys(&both, &new_keys));
            assert!(reasons.len() == 1 && reasons[0].starts_with("b still signs with key 1"), "{reasons:?}");
        }
        assert!(peer_keys.reload_refusal_reasons(now, DEADTIME, &removed_keys(&both, &keys(&[(1, "old")]))).is_empty());
        let without_old_key = removed_keys(&both, &keys(&[(2, "new")]));
        assert!(
            peer_keys.reload_refusal_reasons(now + DEADTIME, DEADTIME, &without_old_key).is_empty(),
            "a dead peer does not block the removal"
        );
        peer_keys.on_heartbeat(now, &"b".into(), 2);
        assert!(
            peer_keys.reload_refusal_reasons(now, DEADTIME, &without_old_key).is_empty(),
            "the peer has switched to the new key"
        );
    }
}
