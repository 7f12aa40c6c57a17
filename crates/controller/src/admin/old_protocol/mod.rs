//! Distributes `hearth configure`, `node add` and `node remove` while the protocol version is too old to verify a configuration
//! version, or for a peer that is running release 0.3.0. Otherwise these commands commit a version, as `hearth apply` does.

pub(crate) mod crm_file;
pub(crate) mod node_list;
