//! The integration tests of `hearth-placement`.

mod options;
mod pasted;
mod reader;
mod xml;
