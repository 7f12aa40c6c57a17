//! Explains resources that resources.crm, a node attribute or `multiple-active` withholds from Hearth.

/// Why a group is not acted on, and how to end that.
pub(crate) struct Unmanaged {
    /// A clause such as `db is unmanaged`.
    pub cause: String,
    /// A clause such as `remove is-managed=false from resources.crm`.
    pub remedy: String,
    pub is_monitored: bool,
}

impl Unmanaged {
    /// Returns a sentence for status and `hearth why`.
    pub(crate) fn sentence(&self) -> String {
        let effect = if self.is_monitored { "monitored but not recovered" } else { "neither monitored nor recovered" };
        format!("{} ({effect}); to end that, {}.", self.cause, self.remedy)
    }
}
