//! The versions of the configuration files: how they are stored, edited and installed on this node.

pub(crate) mod comments;
pub(crate) mod discovery;
pub(crate) mod edit;
pub(crate) mod referenced;
pub(super) mod store;
pub(crate) mod variants;
