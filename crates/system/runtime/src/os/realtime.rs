//! Real-time priority for the threads that heartbeats may have to wait for.
//!
//! These threads run just below the heartbeat threads, because one that is preempted while it holds a lock of the
//! allocator would delay heartbeats. The processes and short-lived threads that they start have normal priority.

use crate::os::sys;

/// Returns the priority just below that of the heartbeats, but at least 1.
fn priority_below(heartbeat_priority: u8) -> u8 {
    heartbeat_priority.saturating_sub(1).max(1)
}

/// Gives the calling thread a real-time priority just below that of the heartbeats, or normal priority for `None`. A
/// refusal by the kernel is ignored.
pub(crate) fn set_helper_priority(heartbeat_priority: Option<u8>) {
    let _ = match heartbeat_priority {
        Some(priority) => sys::set_realtime(sys::CURRENT_THREAD, priority_below(priority)),
        None => sys::set_normal_priority(sys::CURRENT_THREAD),
    };
}

/// Gives the calling thread the lowest real-time priority. Call this before reading any file: a restarted daemon must
/// send heartbeats again before its peer declares it dead.
pub fn raise_startup_priority() {
    set_helper_priority(Some(1));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the scheduling policy and priority of the calling thread, as /proc lists them.
    fn current_scheduling() -> (String, String) {
        let text = std::fs::read_to_string(format!("/proc/self/task/{}/stat", nix::unistd::gettid())).unwrap();
        let fields: Vec<&str> = text.rsplit_once(')').unwrap().1.split_whitespace().collect();
        (fields[38].to_owned(), fields[37].to_owned())
    }

    #[test]
    #[ignore = "needs root: ./run test"]
    fn helper_thread_is_realtime_and_its_children_are_not() {
        let expected = |policy: &str, priority: &str| (policy.to_owned(), priority.to_owned());
        raise_startup_priority();
        assert_eq!(current_scheduling(), expected("2", "1"));
        set_helper_priority(Some(5));
        assert_eq!(current_scheduling(), expected("2", "4"));
        assert_eq!(std::thread::spawn(current_scheduling).join().unwrap(), expected("0", "0"));
        set_helper_priority(None);
        assert_eq!(current_scheduling(), expected("0", "0"));
    }
}
