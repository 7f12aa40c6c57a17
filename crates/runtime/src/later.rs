//! What the core loop leaves to be worked out elsewhere: plans and answers of a large cluster.

use crate::control::Askers;
use crate::messages::Post;
use hearth_control::Reply;
use hearth_controller::{Input, Later, Wished};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// For whom, what, and whether more follow.
type Answer = (u64, Later<Reply>, bool);

/// Makes a plan, and says so.
pub(crate) fn plan(number: u64, wished: Later<Wished>, post: Post) {
    tokio::task::spawn_blocking(move || {
        wished.get();
        post.input(Input::Planned { number });
    });
}

/// Makes answers one after the other.
pub(crate) struct Answers(UnboundedSender<Answer>);

impl Answers {
    pub(crate) fn start(askers: Askers) -> Answers {
        let (sender, mut waiting) = unbounded_channel();
        tokio::spawn(async move {
            while let Some(answers) = newest(&mut waiting).await {
                for (token, reply, more) in answers {
                    if let Ok(reply) = tokio::task::spawn_blocking(move || reply.get().clone()).await {
                        askers.answer(token, Box::new(reply), more);
                    }
                }
            }
        });
        Answers(sender)
    }

    pub(crate) fn give(&self, answer: Answer) {
        // Fails only when the daemon ends.
        let _ = self.0.send(answer);
    }
}

/// All that wait; for who watches only the newest, or they would pile up where they come faster than they are made.
async fn newest(waiting: &mut UnboundedReceiver<Answer>) -> Option<Vec<Answer>> {
    let mut answers = vec![waiting.recv().await?];
    while let Ok(next) = waiting.try_recv() {
        answers.retain(|(token, ..)| *token != next.0);
        answers.push(next);
    }
    Some(answers)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a watcher of thousands of groups fills the memory with copies of the node, and is told ever older states.
    #[test]
    fn of_the_answers_that_wait_for_one_watcher_only_the_newest_is_made() {
        let (sender, mut waiting) = unbounded_channel();
        for (token, took_ms) in [(1, 1), (2, 2), (1, 3)] {
            let done = move || Reply::Done { text: String::new(), took_ms, notes: Vec::new() };
            sender.send((token, Later::new(done), true)).unwrap();
        }
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let answers = runtime.block_on(newest(&mut waiting)).unwrap();
        let number = |reply: &Reply| if let Reply::Done { took_ms, .. } = reply { *took_ms } else { 0 };
        let left: Vec<(u64, u64)> = answers.iter().map(|(token, reply, _)| (*token, number(reply.get()))).collect();
        assert_eq!(left, [(2, 2), (1, 3)]);
    }
}
