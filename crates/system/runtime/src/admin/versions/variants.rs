//! Gives each node its own ha.cf in a configuration version. [`HaCfChange`] decides which lines a node keeps.

use super::comments::with_comments_of;
use hearth_api::{ConfigFiles, HaCfVariant};
use hearth_config::HaCfChange;

/// The files that the nodes of a cluster have now, as far as they are known.
pub(crate) struct ClusterFiles {
    /// The files that each online node is running.
    pub(crate) running: Vec<(String, ConfigFiles)>,
    /// The nodes that cannot be asked.
    pub(crate) offline: Vec<String>,
    /// The latest version, which has the last known ha.cf of the offline nodes.
    pub(crate) latest: Option<ConfigFiles>,
}

impl ClusterFiles {
    /// Returns the files that `node` is running, or `None` if it is offline.
    pub(crate) fn running_on(&self, node: &str) -> Option<&ConfigFiles> {
        self.running.iter().find(|(name, _)| name == node).map(|(_, files)| files)
    }

    /// Returns `files` with each undecodable comment replaced by the text that a node or the latest version has for it.
    pub(crate) fn with_known_comments(&self, files: ConfigFiles) -> ConfigFiles {
        self.running.iter().map(|(_, running)| running).chain(&self.latest).fold(files, with_comments_of)
    }

    /// Returns the files of the online node `author` with an ha.cf for every node. A node that has a confirmed ha.cf in
    /// `files` keeps it. The other nodes get the difference between `files` and the running files of `author`.
    pub(crate) fn distribute(&self, files: &ConfigFiles, author: &str) -> ConfigFiles {
        let files = self.with_known_comments(files.clone());
        let new = files.ha_cf.as_deref().unwrap_or_default();
        let old = self.running_on(author).and_then(|files| files.ha_cf.as_deref()).unwrap_or(new);
        let change = HaCfChange { old, new };

        let mut result = ConfigFiles { variants: Vec::new(), ..files.clone() };
        for node in self.running.iter().map(|(node, _)| node).chain(&self.offline) {
            let known = self.latest.as_ref().and_then(|latest| latest.variant(node));
            let (text, assumed) = match (files.variant(node), self.running_on(node), known) {
                (Some(HaCfVariant { text, assumed: None, .. }), ..) => (text.clone(), None),
                (_, Some(running), _) => (change.apply_to(running.ha_cf.as_deref().unwrap_or_default()), None),
                (.., Some(HaCfVariant { text, assumed, .. })) => {
                    (change.apply_to(text), Some(assumed.as_ref().unwrap_or(text).clone()))
                }
                (.., None) => (new.to_owned(), Some(old.to_owned())),
            };
            result.set_variant(node, text, assumed);
        }
        result
    }
}

/// Returns a version as `node` should install it. `running` is the node's present ha.cf, and `installed` the version
/// that it installed last.
pub(crate) fn localize(files: ConfigFiles, node: &str, running: &str, installed: Option<&ConfigFiles>) -> ConfigFiles {
    let change = match (files.variant(node), files.ha_cf.as_deref()) {
        (Some(HaCfVariant { text, assumed: Some(assumed), .. }), _) => {
            // An earlier version with the same assumption has already made a part of the change.
            let earlier = installed.and_then(|installed| installed.variant(node));
            let earlier = earlier.filter(|earlier| earlier.assumed.as_ref() == Some(assumed));
            HaCfChange { old: earlier.map_or(assumed, |earlier| &earlier.text), new: text }
        }
        // The node has joined the cluster after this version.
        (None, Some(text)) if !files.variants.is_empty() => HaCfChange { old: text, new: text },
        _ => return files.for_node(node),
    };
    ConfigFiles { ha_cf: Some(change.apply_to(running)), ..files }
}

/// Returns the version `installed` with the changes that this node has loaded since, which have led to `current`.
pub(crate) fn with_later_changes(installed: &ConfigFiles, current: ConfigFiles) -> ConfigFiles {
    let [old, new] = [installed, &current].map(|files| files.ha_cf.as_deref().unwrap_or_default());
    let changed = |variant: &HaCfVariant| HaCfVariant {
        text: HaCfChange { old, new }.apply_to(&variant.text),
        ..variant.clone()
    };
    let variants = installed.variants.iter().map(changed).collect();
    ConfigFiles { referenced: installed.referenced.clone(), variants, ..current }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(ha_cf: &str) -> ConfigFiles {
        ConfigFiles { ha_cf: Some(ha_cf.to_owned()), ..ConfigFiles::default() }
    }

    /// Returns the version that node a makes while b is offline.
    fn version_without_b(old: &str, new: &str, latest: Option<&ConfigFiles>) -> ConfigFiles {
        let running = vec![("a".to_owned(), files(old))];
        ClusterFiles { running, offline: vec!["b".to_owned()], latest: latest.cloned() }.distribute(&files(new), "a")
    }

    /// Harm: a node that has missed several versions loses its own lines, or keeps a line that was removed meanwhile.
    #[test]
    fn an_offline_node_receives_every_change_that_it_has_missed() {
        let texts =
            ["ucast e0 b\n", "ucast e0 b\nalert /x\n", "ucast e0 b\nalert /x\nrise 3\n", "ucast e0 b\nrise 3\n"];
        let first = version_without_b(texts[0], texts[1], None);
        let second = version_without_b(texts[1], texts[2], Some(&first));
        let installed = localize(second.clone(), "b", "ucast e0 a\n", None);
        assert_eq!(installed.ha_cf.as_deref(), Some("ucast e0 a\nalert /x\nrise 3\n"));

        let third = version_without_b(texts[2], texts[3], Some(&second));
        let installed = localize(third, "b", installed.ha_cf.as_deref().unwrap(), Some(&installed));
        assert_eq!(installed.ha_cf.as_deref(), Some("ucast e0 a\nrise 3\n"));
    }

    /// Harm: a node that was added later takes the `ucast` lines of the node from which it fetches the version.
    #[test]
    fn a_new_node_keeps_its_lines() {
        let version = version_without_b("ucast e0 b\n", "ucast e0 b\n", None);
        let newer = with_later_changes(&version, files("ucast e0 b\nucast e0 c\n"));
        let own = "ucast e0 b\nucast e0 a\n";
        assert_eq!(localize(newer, "c", own, None).ha_cf.as_deref(), Some(own));
    }
}
