//! The log entry of `hearth release`. It is a failback request without groups, which daemons of every version can read.

use alloc::format;
use alloc::string::String;
use hearth_types::NodeName;

use crate::Entry;

/// The prefix by which all releases recognise the request. It is part of the protocol.
const RELEASE_PREFIX: &str = "release of ";

/// Returns the text of the request that releases `node` from quarantine.
pub fn release_request_text(node: &NodeName, by: &str) -> String {
    format!("{RELEASE_PREFIX}{node} by {by}")
}

impl Entry {
    /// Returns the node that this entry releases from quarantine, or `None` for any other entry.
    pub fn released_node(&self) -> Option<NodeName> {
        let Entry::Failback { groups, by, .. } = self else { return None };
        let (node, _) = by.strip_prefix(RELEASE_PREFIX).filter(|_| groups.is_empty())?.split_once(' ')?;
        Some(NodeName::new(node))
    }
}
