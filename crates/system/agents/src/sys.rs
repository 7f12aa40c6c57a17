//! Kernel interfaces without a safe wrapper: the only unsafe code of this crate.
#![allow(unsafe_code)]

use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Returns a descriptor that becomes readable once the process has exited.
pub(crate) fn open_pidfd(pid: libc::pid_t) -> std::io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: the call takes two integers and returns a new descriptor that nothing else owns. The descriptor always
    // refers to the same process, and lives as long as its registration.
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

/// Returns the device number of the file system that holds the backing file of a loop device.
pub(crate) fn file_system_of_loop(device: &std::fs::File) -> Option<u64> {
    /// `LOOP_GET_STATUS64` from linux/loop.h. The structure has 232 bytes and begins with that device number.
    const GET_STATUS: libc::Ioctl = 0x4c05;
    let mut status = [0_u64; 29];
    // SAFETY: the kernel writes exactly the size of the structure, and the buffer outlives the call.
    let result = unsafe { libc::ioctl(device.as_raw_fd(), GET_STATUS, status.as_mut_ptr()) };
    (result == 0).then_some(status[0])
}

/// The hard limit on open files that systemd gives a service.
const OPEN_FILES_LIMIT: libc::rlim_t = 524_288;
/// The kernel's default limit on locked memory, in bytes.
const LOCKED_MEMORY_LIMIT: libc::rlim_t = 8 << 20;

/// Gives a process the limits and the scheduling class of an ordinary service instead of those inherited from this
/// daemon. A change that the kernel refuses is skipped.
pub(crate) fn reset_to_service_defaults(pid: nix::unistd::Pid) {
    let pid = pid.as_raw();
    update_limit(pid, libc::RLIMIT_NOFILE, |soft, hard| (soft, hard.max(OPEN_FILES_LIMIT)));
    update_limit(pid, libc::RLIMIT_MEMLOCK, |soft, hard| (soft.min(LOCKED_MEMORY_LIMIT), hard));
    update_limit(pid, libc::RLIMIT_RTPRIO, |_, _| (0, 0));

    let ordinary = libc::sched_param { sched_priority: 0 };
    // SAFETY: the kernel only reads the parameter, which outlives the call. The process is a child that has not been
    // reaped.
    unsafe {
        if libc::sched_getscheduler(pid) & !libc::SCHED_RESET_ON_FORK != libc::SCHED_OTHER {
            libc::sched_setscheduler(pid, libc::SCHED_OTHER, &ordinary);
        }
        if libc::getpriority(libc::PRIO_PROCESS, pid as libc::id_t) < 0 {
            libc::setpriority(libc::PRIO_PROCESS, pid as libc::id_t, 0);
        }
    }
}

/// Changes the soft and hard value of one resource limit of a process.
fn update_limit(
    pid: libc::pid_t,
    resource: libc::__rlimit_resource_t,
    change: impl Fn(libc::rlim_t, libc::rlim_t) -> (libc::rlim_t, libc::rlim_t),
) {
    let mut old = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: both structures outlive the calls, and `prlimit` ignores a null pointer.
    unsafe {
        if libc::prlimit(pid, resource, std::ptr::null(), &mut old) == 0 {
            let (rlim_cur, rlim_max) = change(old.rlim_cur, old.rlim_max);
            libc::prlimit(pid, resource, &libc::rlimit { rlim_cur, rlim_max }, std::ptr::null_mut());
        }
    }
}
