//! The inputs and results of the parser.

use crate::Config;
pub use crate::duration::parse as parse_duration;
pub use crate::lex::parse_boolean;
pub use crate::report::closest_match;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use hearth_types::AgentClass;

/// The text of the configuration files. `None` means that a file does not exist.
///
/// This type does not implement `Debug`, because it contains keys and passwords.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Sources {
    /// The configuration directory, for use in messages.
    pub directory: String,
    /// The text of ha.cf.
    pub ha_cf: Option<String>,
    /// The text of haresources.
    pub haresources: Option<String>,
    /// The text of resources.crm.
    pub crm: Option<String>,
    /// The text of authkeys.
    pub authkeys: Option<String>,
    /// The permission bits of authkeys.
    pub authkeys_mode: Option<u32>,
    /// The first line of nodeinfo, which overrides the host name.
    pub nodeinfo: Option<String>,
}

impl Sources {
    /// Returns the text of a file, if it exists.
    pub fn text(&self, kind: FileKind) -> Option<&str> {
        match kind {
            FileKind::HaCf => self.ha_cf.as_deref(),
            FileKind::Haresources => self.haresources.as_deref(),
            FileKind::Crm => self.crm.as_deref(),
            FileKind::Authkeys => self.authkeys.as_deref(),
        }
    }

    /// Returns the path of a configuration file, for use in messages.
    pub fn path(&self, name: &str) -> String {
        if self.directory.is_empty() { name.into() } else { alloc::format!("{}/{name}", self.directory) }
    }
}

/// The parser's view of the local node. The parser performs no I/O itself.
pub trait Environment {
    /// Returns the host name, as `uname -n` prints it.
    fn host_name(&self) -> String;
    /// Returns the properties of an interface, or `None` if it does not exist.
    fn interface(&self, name: &str) -> Option<InterfaceFacts>;
    /// Returns the names of all interfaces, for suggestions.
    fn interfaces(&self) -> Vec<String>;
    /// Resolves a host name or an address literal. An unspecified address stands for one that is not known yet: such a ping node counts
    /// as unreachable, and such a `ucast` line only receives.
    fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, String>;
    /// Returns the class and path of a script, searching resource.d and then init.d. Returns `None` if it is missing or
    /// not executable.
    fn script(&self, name: &str) -> Option<(AgentClass, String)>;
    /// Returns the names of all scripts, for suggestions.
    fn scripts(&self) -> Vec<String>;
    /// Returns true if `path` is a character device.
    fn is_character_device(&self, path: &str) -> bool;
    /// Returns the path of a fence program, given its type (`fence_NAME`, `external/NAME`) or its full path. Returns
    /// `None` if it is missing or not executable.
    fn fence_program(&self, kind: &str) -> Option<String>;
    /// Returns the names of the parameters of a cluster-glue plugin, in the order in which Heartbeat expects their values.
    /// `program` is a result of [`Environment::fence_program`]. The error is the reason, as a phrase.
    fn fence_parameter_names(&self, _program: &str) -> Result<Vec<String>, String> {
        Err("it cannot be run here".into())
    }
    /// Returns why a program cannot be run, as a phrase. A name without a slash is looked up in the default `PATH` of agents.
    fn program_error(&self, path: &str) -> Option<String>;
    /// Reads another file that the configuration refers to, or returns the reason why it cannot be read.
    fn read_file(&self, path: &str) -> Result<String, String>;
    /// Returns true if the local node has this address.
    fn is_local_address(&self, address: IpAddr) -> bool;
    /// Returns each file or directory through which other users could run commands as root, as a description and the command that
    /// fixes it. This covers the configuration and every file that an earlier query has found.
    fn permission_errors(&self) -> Vec<(String, String)> {
        Vec::new()
    }
    /// Returns true if this node can mount file systems of this type, or if that cannot be determined.
    fn can_mount(&self, _fstype: &str) -> bool {
        true
    }
}

/// The properties of a network interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InterfaceFacts {
    /// The addresses, each with its prefix length.
    pub addresses: Vec<(IpAddr, u8)>,
    /// True if the interface has an IPv4 broadcast address.
    pub has_broadcast: bool,
    /// True if the interface is administratively up.
    pub is_up: bool,
}

/// One of the configuration files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileKind {
    /// ha.cf, which has the cluster settings.
    #[default]
    HaCf,
    /// haresources, which defines groups in Heartbeat's syntax.
    Haresources,
    /// resources.crm, which defines resources in crm syntax.
    Crm,
    /// authkeys, which has the keys that authenticate packets.
    Authkeys,
}

impl FileKind {
    /// Returns the file name within the configuration directory.
    pub fn name(self) -> &'static str {
        match self {
            FileKind::HaCf => "ha.cf",
            FileKind::Haresources => "haresources",
            FileKind::Crm => "resources.crm",
            FileKind::Authkeys => "authkeys",
        }
    }
}

/// A problem in one of the four configuration files.
pub type Diagnostic = hearth_types::diagnostic::Diagnostic<FileKind>;

/// The result of parsing the configuration files.
#[derive(Clone, Debug)]
pub struct ParseResult {
    /// The configuration, or `None` if any diagnostic is an error.
    pub config: Option<Config>,
    /// The diagnostics for all files, in file order.
    pub diagnostics: Vec<Diagnostic>,
}
