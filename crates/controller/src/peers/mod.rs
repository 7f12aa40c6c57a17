//! What this node hears: heartbeats in and out, the paths they take, carriers and ping targets, and what follows about who
//! is there, who speaks which version, and whose disk was put back.

pub(crate) mod address_names;
mod addresses;
pub(crate) mod adoption;
mod boot;
pub(crate) mod connectivity;
pub(crate) mod foreign_addresses;
pub(crate) mod heartbeat;
pub(crate) mod node_list;
pub(crate) mod paths;
pub(crate) mod quorum;
pub(crate) mod rollback;
pub(crate) mod signs_of_life;
pub(crate) mod storage_health;
pub(crate) mod vouches;
pub(crate) mod wire_version;
