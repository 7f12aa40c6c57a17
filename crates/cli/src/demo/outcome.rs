//! The result of one scene.

/// The measurements and the result of one scene.
#[derive(Default)]
pub(crate) struct SceneOutcome {
    pub(crate) title: &'static str,
    /// The longest time for which the client received no response.
    pub(crate) gap_ms: f64,
    pub(crate) allowed_ms: f64,
    /// The time for which two nodes responded at once.
    pub(crate) two_owners_ms: f64,
    /// The owners of the service in order, such as `alder -> birch`.
    pub(crate) owner_sequence: String,
    /// The reason why the scene failed, if it did.
    pub(crate) failure: Option<String>,
    /// The time for which this host stalled, if that makes the measurement inconclusive.
    pub(crate) inconclusive_stall_ms: Option<f64>,
    /// The owner's explanation of the placement, as from `hearth why`.
    pub(crate) explanation: Option<String>,
    /// A description of the effect of undoing the fault.
    pub(crate) recovery: Option<String>,
    /// True if the cluster is in a state in which the next scene cannot run.
    pub(crate) is_fatal: bool,
}

impl SceneOutcome {
    pub(crate) fn gap_text(&self) -> String {
        format!("{:.1} ms", self.gap_ms)
    }

    pub(crate) fn limit_text(&self) -> String {
        match self.inconclusive_stall_ms {
            Some(stalled_ms) => {
                format!("allowed {:.0} ms; inconclusive: this machine stalled for {stalled_ms:.0} ms", self.allowed_ms)
            }
            None => format!("allowed {:.0} ms", self.allowed_ms),
        }
    }

    pub(crate) fn owners_text(&self) -> String {
        let overlap = if self.two_owners_ms > 0.0 {
            format!("TWO at once for {:.0} ms", self.two_owners_ms)
        } else {
            "never two at once".into()
        };
        format!("{}, {overlap}", self.owner_sequence)
    }
}
