//! The result of one scene.

/// What came of a scene.
#[derive(Default)]
pub(crate) struct Outcome {
    pub(crate) title: &'static str,
    pub(crate) gap_ms: f64,
    pub(crate) allowed_ms: f64,
    pub(crate) two_ms: f64,
    /// Owners in order.
    pub(crate) path: String,
    /// Why it failed.
    pub(crate) trouble: Option<String>,
    /// This machine stalled too long to say.
    pub(crate) unsure: Option<f64>,
    pub(crate) why: Option<String>,
    /// What undoing it did.
    pub(crate) after: Option<String>,
    /// The next scene makes no sense.
    pub(crate) broken: bool,
}

impl Outcome {
    pub(crate) fn waited(&self) -> String {
        format!("{:.1} ms", self.gap_ms)
    }

    pub(crate) fn allowed(&self) -> String {
        match self.unsure {
            Some(stalled) => {
                format!("allowed {:.0} ms; inconclusive: this machine stalled for {stalled:.0} ms", self.allowed_ms)
            }
            None => format!("allowed {:.0} ms", self.allowed_ms),
        }
    }

    pub(crate) fn owners(&self) -> String {
        let two = if self.two_ms > 0.0 {
            format!("TWO at once for {:.0} ms", self.two_ms)
        } else {
            "never two at once".into()
        };
        format!("{}, {two}", self.path)
    }
}
