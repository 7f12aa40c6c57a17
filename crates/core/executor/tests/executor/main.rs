//! The integration tests of `hearth-executor`.

mod fixture;

mod addresses;
mod adoption;
mod cancel;
mod changes;
mod checks;
mod clone_notify;
mod delays;
mod failing;
mod maintenance;
mod migration;
mod monitoring;
mod on_fail;
mod orders;
mod random;
mod remote;
mod replacement;
mod routes;
mod safety;
mod waits;
