//! Pauses one thread of a daemon while the others keep running, which simulates a long computation.

use crate::namespaces::Namespaces;
use anyhow::Context;
use nix::sys::ptrace;
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;
use std::marker::PhantomData;

/// A thread that is paused with ptrace until this value is dropped. The type is not `Send`, because the kernel accepts
/// the detach only from the tracing thread.
pub struct PausedThread(Pid, PhantomData<*const ()>);

impl PausedThread {
    /// Pauses the thread called `name` in the daemon of `host`, at a moment when it is waiting in epoll.
    ///
    /// # Errors
    /// Fails if there is no such thread, if it is never found waiting, or if the kernel refuses ptrace.
    pub fn pause(host: &Namespaces, name: &str) -> anyhow::Result<PausedThread> {
        let daemons = host.processes().into_iter().filter(|process| process.name == "hearthd");
        let tasks = daemons.filter_map(|daemon| std::fs::read_dir(format!("/proc/{}/task", daemon.pid)).ok());
        let read_task_file =
            |task: &std::fs::DirEntry, file| std::fs::read_to_string(task.path().join(file)).unwrap_or_default();
        let task = tasks.flatten().flatten().find(|task| read_task_file(task, "comm").trim() == name);
        let task = task.with_context(|| format!("no thread is called {name}"))?;
        let thread = Pid::from_raw(task.file_name().to_string_lossy().parse()?);

        let try_pause = || {
            ptrace::seize(thread, ptrace::Options::empty()).ok()?;
            let paused = PausedThread(thread, PhantomData);
            ptrace::interrupt(thread).and_then(|()| waitpid(thread, Some(WaitPidFlag::__WALL))).ok()?;
            // Outside epoll the thread may hold a lock, and would then block the other threads too.
            let syscall: i64 = read_task_file(&task, "syscall").split(' ').next()?.parse().ok()?;
            EPOLL_SYSCALLS.contains(&syscall).then_some(paused)
        };

        let paused =
            crate::wait_until(std::time::Duration::from_secs(1), std::time::Duration::from_millis(1), try_pause);
        paused.with_context(|| format!("the thread {name} could not be paused in epoll"))
    }
}

/// The system calls that implement `epoll_wait`.
const EPOLL_SYSCALLS: &[i64] = &[
    nix::libc::SYS_epoll_pwait,
    #[cfg(target_arch = "x86_64")]
    nix::libc::SYS_epoll_wait,
];

impl Drop for PausedThread {
    fn drop(&mut self) {
        // This fails only if the daemon has exited.
        let _ = ptrace::detach(self.0, None);
    }
}
