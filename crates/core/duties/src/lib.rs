//! State machines for the work that a node does beside its resources: calling hooks, keeping a provider's address pointed
//! at its owner, and serving anycast addresses.
//!
//! Their inputs are the controller's notifications and [`hearth_controller::AddressDuties`], the results of calls, and the
//! time. They return the calls to make and the reports for the controller. They run no program and read no clock, so the
//! daemon and the simulator drive the same code.
#![forbid(unsafe_code)]

pub mod anycast;
pub mod hooks;
pub mod provider;
