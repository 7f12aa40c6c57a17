//! Computes placements, reviews and replies for a large cluster in the background, so that the core loop does not have to.

use crate::admin::control::clients::ControlClients;
use crate::messages::LoopSender;
use crate::resources::readiness::ReadinessTester;
use hearth_agents::script::Inhibitor;
use hearth_api::Reply;
use hearth_controller::{ComputedPlacement, Deferred, Input, Review};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::watch;

/// The token of a request, its reply, and whether more replies will follow.
type DeferredReply = (u64, Deferred<Reply>, bool);

/// Computes a placement on a blocking thread, and then sends `Input::Planned`.
pub(crate) fn compute_placement(number: u64, placement: Deferred<ComputedPlacement>, to_loop: LoopSender) {
    tokio::task::spawn_blocking(move || {
        placement.get();
        to_loop.send_input(Input::Planned { number });
    });
}

/// The handle of the task that computes the newest review.
pub(crate) type ReviewSender = watch::Sender<Option<Deferred<Review>>>;

/// Starts the task that computes reviews one at a time, passes their results on, and blocks a shutdown that would
/// leave a group without a node.
pub(crate) fn start_reviewer(readiness: ReadinessTester, to_loop: LoopSender) -> ReviewSender {
    let (sender, mut reviews) = watch::channel(None::<Deferred<Review>>);
    tokio::spawn(async move {
        let (mut shutdown, mut shutdown_risk) = (Inhibitor::for_shutdown(), None);
        while reviews.changed().await.is_ok() {
            let newest = reviews.borrow_and_update().clone();
            let Ok(Some(review)) = tokio::task::spawn_blocking(move || newest.map(|it| it.get().clone())).await else {
                continue;
            };
            readiness.observe(review.remote_groups);
            review.report.into_iter().for_each(|report| to_loop.send_input(Input::Reviewed(report)));

            let describe = move || describe_shutdown_risk(review.stranded_groups.get());
            if let Ok(risk) = tokio::task::spawn_blocking(describe).await
                && risk != shutdown_risk
            {
                shutdown.set_reason(risk.clone());
                shutdown_risk = risk;
            }
        }
    });
    sender
}

fn describe_shutdown_risk(stranded_groups: &[String]) -> Option<String> {
    let (first, others) = stranded_groups.split_first()?;
    let others = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    Some(format!("No other node can run {first}{others}; see hearth status"))
}

/// The handle of a task that computes deferred replies one at a time.
pub(crate) struct ReplyWorker(UnboundedSender<DeferredReply>);

impl ReplyWorker {
    pub(crate) fn start(clients: ControlClients) -> ReplyWorker {
        let (sender, mut queue) = unbounded_channel();
        tokio::spawn(async move {
            while let Some(replies) = receive_newest_replies(&mut queue).await {
                for (token, reply, has_more) in replies {
                    if let Ok(reply) = tokio::task::spawn_blocking(move || reply.get().clone()).await {
                        clients.send_reply(token, Box::new(reply), has_more);
                    }
                }
            }
        });
        ReplyWorker(sender)
    }

    pub(crate) fn enqueue(&self, reply: DeferredReply) {
        // This fails only when the daemon is exiting.
        let _ = self.0.send(reply);
    }
}

/// Waits for queued replies, and returns only the newest for each request. Otherwise, the replies to a watcher would
/// pile up when they are queued faster than they are computed.
async fn receive_newest_replies(queue: &mut UnboundedReceiver<DeferredReply>) -> Option<Vec<DeferredReply>> {
    let mut replies = vec![queue.recv().await?];
    while let Ok(next) = queue.try_recv() {
        replies.retain(|(token, ..)| *token != next.0);
        replies.push(next);
    }
    Some(replies)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a watcher of thousands of groups fills the memory with copies of the controller, and receives increasingly
    /// stale states.
    #[test]
    fn only_the_newest_queued_reply_for_a_watcher_is_computed() {
        let (sender, mut queue) = unbounded_channel();
        for (token, took_ms) in [(1, 1), (2, 2), (1, 3)] {
            let done = move || Reply::Done { text: String::new(), took_ms, notes: Vec::new() };
            sender.send((token, Deferred::new(done), true)).unwrap();
        }
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let replies = runtime.block_on(receive_newest_replies(&mut queue)).unwrap();
        let took_ms_of = |reply: &Reply| if let Reply::Done { took_ms, .. } = reply { *took_ms } else { 0 };
        let remaining: Vec<(u64, u64)> =
            replies.iter().map(|(token, reply, _)| (*token, took_ms_of(reply.get()))).collect();
        assert_eq!(remaining, [(2, 2), (1, 3)]);
    }
}
