//! An installed script and its calling convention.

use std::path::PathBuf;

/// A script that is installed on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptFile {
    /// The absolute path of the script.
    pub path: PathBuf,
    /// The calling convention.
    pub convention: CallingConvention,
    /// The directory that contains the script.
    pub directory: PathBuf,
}

/// The calling convention of a script, which also determines how its status is interpreted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallingConvention {
    /// Called as `SCRIPT args... action`. The output determines the status.
    Heartbeat,
    /// Called as `SCRIPT action`. The exit code determines the status. Every script in an init.d directory is called
    /// this way, whatever the resource's class.
    Lsb,
    /// Called as `SCRIPT action`, with the parameters in the environment. The OCF exit code determines the status.
    Ocf,
}
