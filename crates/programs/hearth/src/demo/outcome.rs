//! The result of one demo scenario.

/// The measurements and the verdict of one demo scenario.
#[derive(Default)]
pub(crate) struct ScenarioOutcome {
    pub(crate) title: &'static str,
    /// The longest time for which the client received no response.
    pub(crate) gap_ms: f64,
    /// The part of that time that the timers explain, or `None` if the wait is not checked.
    pub(crate) timers_ms: Option<u64>,
    /// The time for which two nodes responded at once.
    pub(crate) two_owners_ms: f64,
    /// The owners of the service in order, such as `alder -> birch`.
    pub(crate) owner_sequence: String,
    /// The reason why the scenario failed, or `None` if it passed.
    pub(crate) failure: Option<String>,
    /// The time for which this host stalled, if that makes the measurement inconclusive.
    pub(crate) inconclusive_stall_ms: Option<f64>,
    /// The owner's explanation of the placement, as from `hearth why`.
    pub(crate) explanation: Option<String>,
    /// A description of what the client saw while the fault was being undone.
    pub(crate) recovery: Option<String>,
    /// True if the cluster was left in a state in which the next scenario cannot run.
    pub(crate) is_fatal: bool,
}

impl ScenarioOutcome {
    pub(crate) fn gap_text(&self) -> String {
        format!("{:.1} ms", self.gap_ms)
    }

    pub(crate) fn cause_text(&self) -> String {
        let cause = match self.timers_ms {
            None => "for the daemons to start".to_owned(),
            Some(0) => "no timer is involved".to_owned(),
            Some(timers_ms) => format!("after a timer of {timers_ms} ms"),
        };
        match self.inconclusive_stall_ms {
            Some(stalled_ms) => format!("{cause}; inconclusive: this machine stalled for {stalled_ms:.0} ms"),
            None => cause,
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
