//! Explains why Hearth does not manage a resource. The cause is a setting in resources.crm, a node attribute or
//! `multiple-active`.

/// The reason why Hearth does not manage a group, and the remedy.
pub(crate) struct UnmanagedReason {
    /// A clause such as `db is unmanaged`.
    pub cause: String,
    /// A clause such as `remove is-managed=false from resources.crm`.
    pub remedy: String,
    pub is_monitored: bool,
}

impl UnmanagedReason {
    /// Returns a sentence for status and `hearth why`.
    pub(crate) fn status_sentence(&self) -> String {
        let effect = if self.is_monitored { "monitored but not recovered" } else { "neither monitored nor recovered" };
        format!("{} ({effect}); to end that, {}.", self.cause, self.remedy)
    }
}
