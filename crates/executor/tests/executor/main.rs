//! The integration tests of `hearth-executor`.

mod world;

mod addresses;
mod cancel;
mod changes;
mod checks;
mod copies;
mod failing;
mod harms;
mod looks;
mod migration;
mod on_fail;
mod orders;
mod random;
mod remote;
mod waits;
