//! Faults that chance alone would rarely draw together, or not leave long enough.

pub(crate) mod blind;
pub(crate) mod features;
pub(crate) mod flapping;
pub(crate) mod lists;
pub(crate) mod rare;
pub(crate) mod restores;
pub(crate) mod sparse;
pub(crate) mod stuck;
pub(crate) mod timers;
