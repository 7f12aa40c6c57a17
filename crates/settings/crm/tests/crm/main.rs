//! The integration tests of `hearth-crm`.

mod dates;
mod options;
mod pasted;
mod reader;
mod stop_time;
mod xml;
