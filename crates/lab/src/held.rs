//! One thread of a daemon stands still, as over a long computation, and its other threads go on.

use crate::space::Space;
use anyhow::Context;
use nix::sys::ptrace;
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;
use std::marker::PhantomData;

/// Dropping it lets the thread go on. The kernel takes that only from the thread that holds it.
pub struct HeldThread(Pid, PhantomData<*const ()>);

impl HeldThread {
    /// Holds the thread of that name in the daemon of a machine, at a moment at which it waits for something.
    ///
    /// # Errors
    /// There is none that waits so, or the kernel refuses.
    pub fn hold(machine: &Space, name: &str) -> anyhow::Result<HeldThread> {
        let daemons = machine.processes().into_iter().filter(|process| process.name == "hearthd");
        let tasks = daemons.filter_map(|daemon| std::fs::read_dir(format!("/proc/{}/task", daemon.pid)).ok());
        let says = |task: &std::fs::DirEntry, file| std::fs::read_to_string(task.path().join(file)).unwrap_or_default();
        let task = tasks.flatten().flatten().find(|task| says(task, "comm").trim() == name);
        let task = task.with_context(|| format!("no thread is called {name}"))?;
        let thread = Pid::from_raw(task.file_name().to_string_lossy().parse()?);
        let waits = || {
            ptrace::seize(thread, ptrace::Options::empty()).ok()?;
            let held = HeldThread(thread, PhantomData);
            ptrace::interrupt(thread).and_then(|()| waitpid(thread, Some(WaitPidFlag::__WALL))).ok()?;
            // Elsewhere it may hold a lock, and the other threads with it.
            let call: i64 = says(&task, "syscall").split(' ').next()?.parse().ok()?;
            WAITS.contains(&call).then_some(held)
        };
        let held = crate::wait_until(std::time::Duration::from_secs(1), std::time::Duration::from_millis(1), waits);
        held.with_context(|| format!("the thread {name} cannot be held while it waits"))
    }
}

/// The system calls behind `epoll_wait`.
const WAITS: &[i64] = &[
    nix::libc::SYS_epoll_pwait,
    #[cfg(target_arch = "x86_64")]
    nix::libc::SYS_epoll_wait,
];

impl Drop for HeldThread {
    fn drop(&mut self) {
        // It fails only where the daemon has ended.
        let _ = ptrace::detach(self.0, None);
    }
}
