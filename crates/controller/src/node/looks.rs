//! Answers to those who only look. Of a large cluster they are made from a copy of the node, by the driver.

use crate::Output;
use crate::later::{Later, is_large};
use crate::node::Node;
use crate::view::View;
use hearth_control::Reply;
use hearth_types::Timestamp;

impl Node {
    /// Tells these the status. `more`: they watch.
    pub(super) fn tell_status(&mut self, now: Timestamp, tokens: &[u64], more: bool) {
        self.answer_by(tokens, more, move |view| Reply::Status { status: Box::new(view.status(now)) });
    }

    pub(super) fn tell_why(&mut self, token: u64, resource: String) {
        self.answer_by(&[token], false, move |view| view.why(&resource));
    }

    fn answer_by(&mut self, tokens: &[u64], more: bool, make: impl FnOnce(View<'_>) -> Reply + Send + 'static) {
        let Some((last, others)) = tokens.split_last() else { return };
        if !self.cluster.record().is_some_and(is_large) {
            let reply = make(self.view());
            others.iter().for_each(|token| self.fx.reply(*token, reply.clone(), more));
            return self.fx.reply(*last, reply, more);
        }
        let reply = if self.cluster.ledger.can_be_cloned() {
            let out = std::mem::take(&mut self.fx.out);
            let copy = Box::new(self.clone());
            self.fx.out = out;
            Later::new(move || make(copy.view()))
        } else {
            // The same way all the same: it must not overtake an older one.
            let reply = make(self.view());
            Later::new(move || reply)
        };
        self.fx.out.extend(tokens.iter().map(|token| Output::ReplyLater { token: *token, reply: reply.clone(), more }));
    }
}
