//! Kernel interfaces without a safe wrapper: the only unsafe code of this crate.
#![allow(unsafe_code)]

use std::io;
use std::os::fd::RawFd;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Makes the child of `command` inherit `inherited_fds`, die when the spawning thread exits, and run at a low priority.
pub fn configure_child(command: &mut Command, inherited_fds: Vec<RawFd>) {
    let pre_exec = move || {
        // SAFETY: these calls take only integers. A descriptor that is not open causes an error, not undefined
        // behaviour.
        let has_death_signal = unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) } == 0;
        let mut succeeded = has_death_signal && unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, 10) } == 0;
        for fd in &inherited_fds {
            // SAFETY: this fcntl call takes only integers. A descriptor that is not open causes an error, not undefined
            // behaviour.
            succeeded = succeeded && unsafe { libc::fcntl(*fd, libc::F_SETFD, 0) } == 0;
        }
        if succeeded { Ok(()) } else { Err(io::Error::last_os_error()) }
    };
    // SAFETY: between fork and exec only prctl, setpriority and fcntl are called, which are safe in a signal handler;
    // nothing is allocated.
    unsafe {
        command.pre_exec(pre_exec);
    }
}

/// Stops a thread of another process, as a debugger does. The thread resumes when the calling thread releases it or
/// exits.
///
/// # Errors
/// When the kernel refuses, or the thread no longer exists.
pub fn stop_thread(thread: i32) -> io::Result<()> {
    send_ptrace_request(libc::PTRACE_SEIZE, thread)?;
    send_ptrace_request(libc::PTRACE_INTERRUPT, thread)?;
    let mut status = 0;
    // SAFETY: waitpid writes one int through a valid pointer.
    match unsafe { libc::waitpid(thread, &raw mut status, libc::__WALL) } {
        found if found == thread && libc::WIFSTOPPED(status) => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Resumes a stopped thread. Only the thread that stopped it can do so.
///
/// # Errors
/// When the thread no longer exists.
pub fn release_thread(thread: i32) -> io::Result<()> {
    send_ptrace_request(libc::PTRACE_DETACH, thread)
}

fn send_ptrace_request(request: libc::c_uint, thread: i32) -> io::Result<()> {
    let null = std::ptr::null_mut::<libc::c_void>();
    // SAFETY: these requests read no memory of this process. The address and data arguments are null, as they require.
    match unsafe { libc::ptrace(request, thread, null, null) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}
