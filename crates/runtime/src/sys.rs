//! System calls without a safe wrapper.
#![allow(unsafe_code)]

use nix::unistd::Pid;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd};

/// The stack size of the heartbeat and storage threads; the system's default would be 8 MiB each.
pub(crate) const STACK: usize = 512 << 10;

/// The calling thread.
pub(crate) const HERE: Pid = Pid::from_raw(0);

fn schedule(thread: Pid, policy: i32, priority: u8) -> io::Result<()> {
    let parameter = libc::sched_param { sched_priority: i32::from(priority) };
    // SAFETY: the kernel only reads the parameter, which lives through the call.
    let result = unsafe { libc::sched_setscheduler(thread.as_raw(), policy, &parameter) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Real-time priority for that thread of ours alone (0: the calling one); processes that it starts do not inherit it.
pub(crate) fn realtime(thread: Pid, priority: u8) -> io::Result<()> {
    schedule(thread, libc::SCHED_RR | libc::SCHED_RESET_ON_FORK, priority)
}

/// The same for the calling thread and the processes that it starts.
pub(crate) fn realtime_with_children(priority: u8) -> io::Result<()> {
    schedule(HERE, libc::SCHED_RR, priority)
}

/// Takes it back.
pub(crate) fn ordinary(thread: Pid) -> io::Result<()> {
    schedule(thread, libc::SCHED_OTHER | libc::SCHED_RESET_ON_FORK, 0)
}

/// Lets the kernel swap this process again.
pub(crate) fn unlock_memory() {
    // SAFETY: takes nothing. It cannot fail on Linux.
    unsafe { libc::munlockall() };
}

/// Keeps every page that was ever touched in memory. Pages never touched cost nothing (MCL_ONFAULT).
pub(crate) fn lock_memory() -> io::Result<()> {
    // SAFETY: takes flags only.
    let result = unsafe { libc::mlockall(libc::MCL_CURRENT | libc::MCL_FUTURE | libc::MCL_ONFAULT) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Gives back the pages of a mapping of files that nothing was ever written to.
pub(crate) fn let_go(pages: std::ops::Range<usize>) {
    // SAFETY: what is read there afterwards is what was read there before. A range that is none changes nothing.
    unsafe { libc::madvise(pages.start as *mut libc::c_void, pages.len(), libc::MADV_DONTNEED) };
}

/// Takes a terminal for this process alone (TIOCEXCL).
pub(crate) fn exclusive(terminal: &std::fs::File) -> io::Result<()> {
    // SAFETY: the request takes no argument, and the descriptor is open through the call.
    let result = unsafe { libc::ioctl(terminal.as_raw_fd(), libc::TIOCEXCL) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Returns the attributes of a file, as `lsattr` does.
pub(crate) fn file_attributes(file: &std::fs::File) -> io::Result<i32> {
    let mut flags: libc::c_int = 0;
    // SAFETY: the kernel writes one integer, which lives through the call; the descriptor is open.
    let result = unsafe { libc::ioctl(file.as_raw_fd(), libc::FS_IOC_GETFLAGS, &mut flags) };
    if result == 0 { Ok(flags) } else { Err(io::Error::last_os_error()) }
}

/// Sets the attributes of a file, as `chattr` does.
pub(crate) fn set_file_attributes(file: &std::fs::File, flags: i32) -> io::Result<()> {
    // SAFETY: the kernel reads one integer, which lives through the call; the descriptor is open.
    let result = unsafe { libc::ioctl(file.as_raw_fd(), libc::FS_IOC_SETFLAGS, &flags) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// The next of these blocked signals; none if there is none within `span`.
pub(crate) fn signal_within(
    signals: &nix::sys::signal::SigSet,
    span: std::time::Duration,
) -> io::Result<Option<nix::sys::signal::Signal>> {
    let limit = libc::timespec { tv_sec: span.as_secs() as libc::time_t, tv_nsec: i64::from(span.subsec_nanos()) };
    // SAFETY: both structures live through the call, and no information about the signal is asked for.
    let number = unsafe { libc::sigtimedwait(signals.as_ref(), std::ptr::null_mut(), &limit) };
    if number > 0 {
        return Ok(nix::sys::signal::Signal::try_from(number).ok());
    }
    match io::Error::last_os_error() {
        error if matches!(error.raw_os_error(), Some(libc::EAGAIN | libc::EINTR)) => Ok(None),
        error => Err(error),
    }
}

/// Lets tokio wait until a socket can be read.
pub(crate) fn readable(socket: OwnedFd) -> io::Result<tokio::io::unix::AsyncFd<OwnedFd>> {
    // SAFETY: the descriptor is owned, always the same one, and lives as long as its registration.
    unsafe { Ok(tokio::io::unix::AsyncFd::register_with_interest(socket, tokio::io::Interest::READABLE)?) }
}

/// Sources that one thread waits for, again and again.
pub(crate) struct Epoll(OwnedFd);

impl Epoll {
    pub(crate) fn new() -> io::Result<Epoll> {
        // SAFETY: takes flags only.
        let descriptor = unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) };
        if descriptor < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: it was opened here, and nobody else knows it.
        Ok(Epoll(unsafe { OwnedFd::from_raw_fd(descriptor) }))
    }

    /// From now on that one counts under that number, until it is closed.
    pub(crate) fn add(&self, source: BorrowedFd<'_>, number: u64) -> io::Result<()> {
        let mut event = libc::epoll_event { events: libc::EPOLLIN as u32, u64: number };
        // SAFETY: the kernel reads the structure, which lives through the call; both descriptors are open.
        let result =
            unsafe { libc::epoll_ctl(self.0.as_raw_fd(), libc::EPOLL_CTL_ADD, source.as_raw_fd(), &mut event) };
        if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }

    /// Waits until one of them can be read, or only looks; hands over the numbers of those that can. More than there is room
    /// for come with the next wait.
    pub(crate) fn wait(&self, only_looks: bool, mut ready: impl FnMut(u64)) -> io::Result<()> {
        let mut events = [libc::epoll_event { events: 0, u64: 0 }; 8];
        let timeout = if only_looks { 0 } else { -1 };
        // SAFETY: the kernel writes at most as many structures as there are, and says how many.
        let count = unsafe { libc::epoll_wait(self.0.as_raw_fd(), events.as_mut_ptr(), events.len() as i32, timeout) };
        match usize::try_from(count) {
            Ok(count) => events.iter().take(count).for_each(|event| ready(event.u64)),
            Err(_) => match io::Error::last_os_error() {
                error if error.kind() == io::ErrorKind::Interrupted => {}
                error => return Err(error),
            },
        }
        Ok(())
    }
}

/// `struct watchdog_info` of the kernel.
#[repr(C)]
pub(crate) struct WatchdogInfo {
    options: u32,
    version: u32,
    identity: [u8; 32],
}

nix::ioctl_read!(wdioc_getsupport, b'W', 0, WatchdogInfo);
nix::ioctl_read!(wdioc_keepalive, b'W', 5, libc::c_int);
nix::ioctl_readwrite!(wdioc_settimeout, b'W', 6, libc::c_int);
nix::ioctl_read!(wdioc_gettimeout, b'W', 7, libc::c_int);

/// What an open watchdog can do, and its name.
pub(crate) fn watchdog_support(device: &std::fs::File) -> io::Result<(u32, String)> {
    let mut info = WatchdogInfo { options: 0, version: 0, identity: [0; 32] };
    // SAFETY: the kernel writes one such structure, which lives through the call; the descriptor is open.
    unsafe { wdioc_getsupport(device.as_raw_fd(), &mut info)? };
    let name = info.identity.split(|byte| *byte == 0).next().unwrap_or_default();
    Ok((info.options, String::from_utf8_lossy(name).into_owned()))
}

/// Puts the reset of an open watchdog off by its timeout.
pub(crate) fn watchdog_pet(device: &std::fs::File) -> io::Result<()> {
    let mut unused = 0;
    // SAFETY: the kernel writes at most one number, which lives through the call; the descriptor is open.
    unsafe { wdioc_keepalive(device.as_raw_fd(), &mut unused)? };
    Ok(())
}

/// Asks an open watchdog for that many seconds.
pub(crate) fn watchdog_set_timeout(device: &std::fs::File, seconds: i32) -> io::Result<()> {
    let mut seconds = seconds;
    // SAFETY: the kernel reads and writes one number, which lives through the call; the descriptor is open.
    unsafe { wdioc_settimeout(device.as_raw_fd(), &mut seconds)? };
    Ok(())
}

/// The seconds that an open watchdog has.
pub(crate) fn watchdog_timeout(device: &std::fs::File) -> io::Result<i32> {
    let mut seconds = 0;
    // SAFETY: the kernel writes one number, which lives through the call; the descriptor is open.
    unsafe { wdioc_gettimeout(device.as_raw_fd(), &mut seconds)? };
    Ok(seconds)
}
