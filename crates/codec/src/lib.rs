//! Converts the resource model to and from the formats that the cluster state stores. Released versions read these
//! formats, so they must stay compatible.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod agreed;

pub use agreed::{AgreedGraph, GraphSource};
