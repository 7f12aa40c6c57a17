//! Thin wrappers around the operating system: system calls, clocks, scheduling, random numbers and raw file access.

pub mod clock;
pub(crate) mod pages;
pub(crate) mod random;
pub(crate) mod realtime;
pub(crate) mod self_fence;
pub(crate) mod shared_disk;
pub(crate) mod spare;
pub(crate) mod stalls;
pub(crate) mod sys;
