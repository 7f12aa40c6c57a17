//! Converts the resource model to and from the forms that the cluster state stores. These forms are released.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod agreed;

pub use agreed::{AgreedGraph, GraphSource};
