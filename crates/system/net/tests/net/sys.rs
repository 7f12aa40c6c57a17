//! System calls without a safe wrapper.
#![allow(unsafe_code)]

/// Drops all capabilities of the calling thread. The other threads keep theirs.
pub fn drop_capabilities() {
    /// `_LINUX_CAPABILITY_VERSION_3` of linux/capability.h.
    const VERSION: u32 = 0x2008_0522;
    let (mut header, sets) = ([VERSION, 0], [0_u32; 6]);
    // SAFETY: the arrays have the layouts that this version of the call expects, and live through the call.
    assert_eq!(unsafe { libc::syscall(libc::SYS_capset, header.as_mut_ptr(), sets.as_ptr()) }, 0);
}
