//! Kernel interfaces without a safe wrapper: the only unsafe code of this crate.
#![allow(unsafe_code)]

use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// A descriptor that is readable once that process has ended.
pub(crate) fn process(pid: libc::pid_t) -> std::io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: the call takes two numbers; what it returns is a new descriptor that nobody else owns. That always names the same
    // process, and lives as long as its registration.
    unsafe {
        let descriptor = libc::syscall(libc::SYS_pidfd_open, pid, 0);
        match libc::c_int::try_from(descriptor) {
            Ok(descriptor) if descriptor >= 0 => {
                Ok(AsyncFd::register_with_interest(OwnedFd::from_raw_fd(descriptor), Interest::READABLE)?)
            }
            _ => Err(std::io::Error::last_os_error()),
        }
    }
}

/// Number of the file system on which the file behind a loop device lies.
pub(crate) fn file_system_of_loop(device: &std::fs::File) -> Option<u64> {
    /// `LOOP_GET_STATUS64` of linux/loop.h. Its structure has 232 bytes and begins with that number.
    const GET_STATUS: libc::Ioctl = 0x4c05;
    let mut status = [0_u64; 29];
    // SAFETY: the kernel writes as much as the structure has, and that lives through the call.
    let done = unsafe { libc::ioctl(device.as_raw_fd(), GET_STATUS, status.as_mut_ptr()) };
    (done == 0).then_some(status[0])
}

/// Files that a service may open if it asks for them: what systemd gives one.
const OPEN_FILES: libc::rlim_t = 524_288;
/// Memory that a service may lock: the kernel's own bound.
const LOCKED_MEMORY: libc::rlim_t = 8 << 20;

/// Gives a process the limits and the scheduling class of an ordinary service where it has inherited those of this daemon.
/// What the machine refuses stays as it is.
pub(crate) fn as_a_service(pid: nix::unistd::Pid) {
    let pid = pid.as_raw();
    limit(pid, libc::RLIMIT_NOFILE, |soft, hard| (soft, hard.max(OPEN_FILES)));
    limit(pid, libc::RLIMIT_MEMLOCK, |soft, hard| (soft.min(LOCKED_MEMORY), hard));
    limit(pid, libc::RLIMIT_RTPRIO, |_, _| (0, 0));
    let ordinary = libc::sched_param { sched_priority: 0 };
    // SAFETY: the kernel reads the parameter, which lives through the call. The process is a child that was not reaped.
    unsafe {
        if libc::sched_getscheduler(pid) & !libc::SCHED_RESET_ON_FORK != libc::SCHED_OTHER {
            libc::sched_setscheduler(pid, libc::SCHED_OTHER, &ordinary);
        }
        if libc::getpriority(libc::PRIO_PROCESS, pid as libc::id_t) < 0 {
            libc::setpriority(libc::PRIO_PROCESS, pid as libc::id_t, 0);
        }
    }
}

/// Changes one limit of a process, soft and hard.
fn limit(
    pid: libc::pid_t,
    resource: libc::__rlimit_resource_t,
    change: impl Fn(libc::rlim_t, libc::rlim_t) -> (libc::rlim_t, libc::rlim_t),
) {
    let mut old = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: both structures live through the calls; a null pointer asks for nothing.
    unsafe {
        if libc::prlimit(pid, resource, std::ptr::null(), &mut old) == 0 {
            let (rlim_cur, rlim_max) = change(old.rlim_cur, old.rlim_max);
            libc::prlimit(pid, resource, &libc::rlimit { rlim_cur, rlim_max }, std::ptr::null_mut());
        }
    }
}
