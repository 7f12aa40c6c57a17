//! Reads the command line of the lab's helper programs.

use std::ffi::OsString;

/// Returns the argument that follows the option `name`.
pub(crate) fn option_value(args: &[OsString], name: &str) -> Option<OsString> {
    let index = args.iter().position(|arg| arg == name)?;
    args.get(index + 1).cloned()
}
