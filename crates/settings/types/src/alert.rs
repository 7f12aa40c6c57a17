//! The identifier of a call to an alert script.

use serde::{Deserialize, Serialize};

/// Identifies one run of an alert script. It is unique within an incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AlertId(pub u64);
