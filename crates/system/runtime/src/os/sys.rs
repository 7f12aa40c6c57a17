//! Safe wrappers for the system calls that no dependency wraps.
#![allow(unsafe_code)]

use nix::errno::Errno;
use nix::unistd::{Gid, Pid};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd};

/// The stack size of the daemon's threads; the system's default would be 8 MiB each.
pub(crate) const STACK_SIZE: usize = 512 << 10;

/// The thread id that refers to the calling thread.
pub(crate) const CURRENT_THREAD: Pid = Pid::from_raw(0);

fn set_scheduler(thread: Pid, policy: i32, priority: u8) -> io::Result<()> {
    let parameter = libc::sched_param { sched_priority: i32::from(priority) };
    // SAFETY: the kernel only reads the parameter, which lives through the call.
    let result = unsafe { libc::sched_setscheduler(thread.as_raw(), policy, &parameter) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Gives one thread of this process real-time priority (SCHED_RR). The threads and processes that it starts do not
/// inherit the priority.
pub(crate) fn set_realtime(thread: Pid, priority: u8) -> io::Result<()> {
    set_scheduler(thread, libc::SCHED_RR | libc::SCHED_RESET_ON_FORK, priority)
}

/// Gives real-time priority to the calling thread, and to the processes that it starts.
pub(crate) fn set_inheritable_realtime(priority: u8) -> io::Result<()> {
    set_scheduler(CURRENT_THREAD, libc::SCHED_RR, priority)
}

/// Returns a thread to normal scheduling.
pub(crate) fn set_normal_priority(thread: Pid) -> io::Result<()> {
    set_scheduler(thread, libc::SCHED_OTHER | libc::SCHED_RESET_ON_FORK, 0)
}

/// Lets the kernel swap this process again.
pub(crate) fn unlock_memory() {
    // SAFETY: the call has no arguments, and cannot fail on Linux.
    unsafe { libc::munlockall() };
}

/// Locks every page in memory once it has been touched. Untouched pages cost nothing (MCL_ONFAULT).
pub(crate) fn lock_memory() -> io::Result<()> {
    // SAFETY: the call takes only flags.
    let result = unsafe { libc::mlockall(libc::MCL_CURRENT | libc::MCL_FUTURE | libc::MCL_ONFAULT) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Releases the resident pages of an address range, which must be an unmodified file mapping.
pub(crate) fn release_pages(pages: std::ops::Range<usize>) {
    // SAFETY: unmodified pages are read from their file again, so their contents do not change. An invalid range has no
    // effect.
    unsafe { libc::madvise(pages.start as *mut libc::c_void, pages.len(), libc::MADV_DONTNEED) };
}

/// Gives this process exclusive use of a terminal (TIOCEXCL).
pub(crate) fn set_exclusive(terminal: &std::fs::File) -> io::Result<()> {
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

/// Returns the union of the `FIEMAP_EXTENT_*` flags of a file's first 64 extents.
pub(crate) fn extent_flags(file: &std::fs::File) -> io::Result<u32> {
    const EXTENT_COUNT: usize = 64;
    const FS_IOC_FIEMAP: nix::sys::ioctl::ioctl_num_type = nix::request_code_readwrite!(b'f', 11, 32);

    /// `struct fiemap_extent` of the kernel.
    #[repr(C)]
    #[derive(Clone, Copy, Default)]
    struct Extent {
        position: [u64; 5],
        flags: u32,
        reserved: [u32; 3],
    }
    /// `struct fiemap` of the kernel.
    #[repr(C)]
    struct ExtentMap {
        range: [u64; 2],
        flags: u32,
        mapped_count: u32,
        count: u32,
        reserved: u32,
        extents: [Extent; EXTENT_COUNT],
    }

    let (range, count, extents) = ([0, u64::MAX], EXTENT_COUNT as u32, [Extent::default(); EXTENT_COUNT]);
    let mut map = ExtentMap { range, flags: 0, mapped_count: 0, count, reserved: 0, extents };
    // SAFETY: the kernel writes the header and at most `count` extents, which live through the call; the descriptor is open.
    if unsafe { libc::ioctl(file.as_raw_fd(), FS_IOC_FIEMAP, &mut map) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(map.extents.iter().take(map.mapped_count as usize).fold(0, |flags, extent| flags | extent.flags))
}

/// Sets the attributes of a file, as `chattr` does.
pub(crate) fn set_file_attributes(file: &std::fs::File, flags: i32) -> io::Result<()> {
    // SAFETY: the kernel reads one integer, which lives through the call; the descriptor is open.
    let result = unsafe { libc::ioctl(file.as_raw_fd(), libc::FS_IOC_SETFLAGS, &flags) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Waits for one of the blocked `signals`. Returns `None` if none arrives within `timeout`, or if the wait is
/// interrupted.
pub(crate) fn wait_for_signal(
    signals: &nix::sys::signal::SigSet,
    timeout: std::time::Duration,
) -> io::Result<Option<nix::sys::signal::Signal>> {
    let limit =
        libc::timespec { tv_sec: timeout.as_secs() as libc::time_t, tv_nsec: i64::from(timeout.subsec_nanos()) };
    // SAFETY: both structures outlive the call, and the pointer for the signal information may be null.
    let signal = unsafe { libc::sigtimedwait(signals.as_ref(), std::ptr::null_mut(), &limit) };
    if signal > 0 {
        return Ok(nix::sys::signal::Signal::try_from(signal).ok());
    }
    match io::Error::last_os_error() {
        error if matches!(error.raw_os_error(), Some(libc::EAGAIN | libc::EINTR)) => Ok(None),
        error => Err(error),
    }
}

/// Registers a socket with tokio, so that a task can wait until it is readable.
pub(crate) fn register_readable(socket: OwnedFd) -> io::Result<tokio::io::unix::AsyncFd<OwnedFd>> {
    // SAFETY: the descriptor is owned, never changes, and lives as long as its registration.
    unsafe { Ok(tokio::io::unix::AsyncFd::register_with_interest(socket, tokio::io::Interest::READABLE)?) }
}

/// An epoll instance that reports readable file descriptors.
pub(crate) struct Epoll(OwnedFd);

impl Epoll {
    pub(crate) fn new() -> io::Result<Epoll> {
        // SAFETY: the call takes only flags.
        let descriptor = unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) };
        if descriptor < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the descriptor was just opened, and has no other owner.
        Ok(Epoll(unsafe { OwnedFd::from_raw_fd(descriptor) }))
    }

    /// Watches `source` for readability under `token`, until the source is closed.
    pub(crate) fn add(&self, source: BorrowedFd<'_>, token: u64) -> io::Result<()> {
        let mut event = libc::epoll_event { events: libc::EPOLLIN as u32, u64: token };
        // SAFETY: the kernel reads the structure, which lives through the call; both descriptors are open.
        let result =
            unsafe { libc::epoll_ctl(self.0.as_raw_fd(), libc::EPOLL_CTL_ADD, source.as_raw_fd(), &mut event) };
        if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }

    /// Calls `on_ready` with the token of each readable source. Blocks until there is one, unless `poll_only` is set.
    /// At most eight sources are reported; the next call reports the others.
    pub(crate) fn wait(&self, poll_only: bool, mut on_ready: impl FnMut(u64)) -> io::Result<()> {
        let mut events = [libc::epoll_event { events: 0, u64: 0 }; 8];
        let timeout = if poll_only { 0 } else { -1 };
        // SAFETY: the kernel writes at most `events.len()` structures, and returns their number.
        let count = unsafe { libc::epoll_wait(self.0.as_raw_fd(), events.as_mut_ptr(), events.len() as i32, timeout) };
        match usize::try_from(count) {
            Ok(count) => events.iter().take(count).for_each(|event| on_ready(event.u64)),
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
nix::ioctl_readwrite!(wdioc_setpretimeout, b'W', 8, libc::c_int);
nix::ioctl_read!(wdioc_getpretimeout, b'W', 9, libc::c_int);

/// Returns the option flags and the name of an open watchdog.
pub(crate) fn watchdog_support(device: &std::fs::File) -> io::Result<(u32, String)> {
    let mut info = WatchdogInfo { options: 0, version: 0, identity: [0; 32] };
    // SAFETY: the kernel writes one such structure, which lives through the call; the descriptor is open.
    unsafe { wdioc_getsupport(device.as_raw_fd(), &mut info)? };
    let name = info.identity.split(|byte| *byte == 0).next().unwrap_or_default();
    Ok((info.options, String::from_utf8_lossy(name).into_owned()))
}

/// Restarts the timer of an open watchdog.
pub(crate) fn watchdog_pet(device: &std::fs::File) -> io::Result<()> {
    let mut unused = 0;
    // SAFETY: the kernel writes at most one number, which lives through the call; the descriptor is open.
    unsafe { wdioc_keepalive(device.as_raw_fd(), &mut unused)? };
    Ok(())
}

/// Requests a timeout in seconds from an open watchdog.
pub(crate) fn watchdog_set_timeout(device: &std::fs::File, seconds: i32) -> io::Result<()> {
    let mut seconds = seconds;
    // SAFETY: the kernel reads and writes one number, which lives through the call; the descriptor is open.
    unsafe { wdioc_settimeout(device.as_raw_fd(), &mut seconds)? };
    Ok(())
}

/// Returns the timeout of an open watchdog in seconds.
pub(crate) fn watchdog_timeout(device: &std::fs::File) -> io::Result<i32> {
    let mut seconds = 0;
    // SAFETY: the kernel writes one number, which lives through the call; the descriptor is open.
    unsafe { wdioc_gettimeout(device.as_raw_fd(), &mut seconds)? };
    Ok(seconds)
}

/// Switches off the warning that an open watchdog gives before its timeout.
pub(crate) fn watchdog_disable_pretimeout(device: &std::fs::File) -> io::Result<()> {
    let mut seconds = 0;
    // SAFETY: the kernel reads and writes one number, which lives through the call; the descriptor is open.
    unsafe { wdioc_setpretimeout(device.as_raw_fd(), &mut seconds)? };
    Ok(())
}

/// Returns the time in seconds by which the warning of an open watchdog precedes its timeout; 0 if there is none.
pub(crate) fn watchdog_pretimeout(device: &std::fs::File) -> io::Result<i32> {
    let mut seconds = 0;
    // SAFETY: the kernel writes one number, which lives through the call; the descriptor is open.
    unsafe { wdioc_getpretimeout(device.as_raw_fd(), &mut seconds)? };
    Ok(seconds)
}

/// Returns the supplementary groups that the peer of a Unix socket had when it connected.
pub(crate) fn peer_groups(socket: BorrowedFd<'_>) -> io::Result<Vec<Gid>> {
    const GID_SIZE: usize = size_of::<libc::gid_t>();
    let mut groups: Vec<libc::gid_t> = Vec::new();
    loop {
        let mut length = (groups.len() * GID_SIZE) as libc::socklen_t;
        let (socket, buffer) = (socket.as_raw_fd(), groups.as_mut_ptr().cast());
        // SAFETY: the kernel writes at most `length` bytes, which is the size of the buffer.
        let result = unsafe { libc::getsockopt(socket, libc::SOL_SOCKET, libc::SO_PEERGROUPS, buffer, &mut length) };
        match Errno::result(result) {
            Ok(_) => return Ok(groups.into_iter().map(Gid::from_raw).collect()),
            // `length` is now the size that is needed.
            Err(Errno::ERANGE) => groups.resize(length as usize / GID_SIZE, 0),
            Err(error) => return Err(error.into()),
        }
    }
}
