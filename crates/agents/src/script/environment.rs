//! What a script is told beside its arguments.

use super::{Found, Manner};
use crate::process::Kin;
use crate::process::group::Group;
use hearth_types::{NodeName, ResourceId};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// The shell for `SHELL`. The library of resource-agents passes bash syntax to it when an agent calls `crm_mon`.
const BASH: &str = "/bin/bash";

/// Where scripts lie and what all of them are told.
#[derive(Clone, Debug)]
pub struct Scripts {
    /// The configuration directory: HA_DIR.
    pub ha_dir: PathBuf,
    /// Directories of heartbeat-class scripts, first come first served.
    pub resource_dirs: Vec<PathBuf>,
    /// Directories of LSB scripts, asked after all of `resource_dirs`.
    pub init_dirs: Vec<PathBuf>,
    /// Where OCF agents lie: OCF_ROOT.
    pub ocf_root: PathBuf,
    /// This machine's name: HA_CURHOST.
    pub node: NodeName,
    /// This node's position among the nodes of ha.cf, from 1, as `crm_node -i` prints it.
    pub node_id: usize,
    /// The number of this node's clone instances, from 0.
    pub clone_number: usize,
    /// A folder that is there while systemd runs this machine.
    pub systemd: PathBuf,
    /// Where programs lie by which OCF agents speak with the cluster, and the socket that these ask; none: there are none.
    pub tools: Option<(PathBuf, PathBuf)>,
    /// More variables by full name, which win over ours: `env` of ha.cf as HA_NAME, HA_LOGFACILITY, HA_LOGFILE ...
    pub env: BTreeMap<String, String>,
}

impl Scripts {
    /// The usual places: `ha_dir`/resource.d, /etc/ha.d/resource.d, `shipped`, then /etc/init.d.
    pub fn usual(ha_dir: &Path, shipped: &Path, node: NodeName) -> Scripts {
        let mut resource_dirs = vec![ha_dir.join("resource.d"), PathBuf::from("/etc/ha.d/resource.d"), shipped.into()];
        resource_dirs.dedup();
        let init_dirs = vec![PathBuf::from("/etc/init.d")];
        let systemd = PathBuf::from("/run/systemd/system");
        let ocf_root = PathBuf::from("/usr/lib/ocf");
        let env = BTreeMap::new();
        let (ha_dir, node_id, clone_number) = (ha_dir.into(), 1, 0);
        Scripts { ha_dir, resource_dirs, init_dirs, ocf_root, node, node_id, clone_number, systemd, tools: None, env }
    }

    /// What ha.cf says about `env`, each as HA_NAME.
    pub fn with_env(mut self, env: &BTreeMap<String, String>) -> Scripts {
        self.env.extend(env.iter().map(|(name, value)| (format!("HA_{name}"), value.clone())));
        self
    }

    /// What ha.cf says about logging, as the names that scripts know.
    pub fn with_logging(
        mut self,
        debug: u8,
        logfile: Option<&str>,
        debugfile: Option<&str>,
        facility: Option<&str>,
    ) -> Scripts {
        let given = [("HA_LOGFILE", logfile), ("HA_DEBUGLOG", debugfile), ("HA_LOGFACILITY", facility)];
        self.env.insert("HA_debug".to_string(), debug.to_string());
        self.env.extend(given.iter().filter_map(|(name, value)| Some((name.to_string(), (*value)?.to_string()))));
        self
    }

    /// By what the processes of a resource are found again (R-TAKE-8): also by variables that they inherit. With the node
    /// and the directory, so that two clusters on one machine do not end each other's processes.
    pub fn kin(&self, id: &ResourceId) -> Kin {
        let [resource, rest @ ..] = self.marking(id).map(|(name, value)| format!("{name}={value}"));
        let group = Group::of(&rest.join(" "), id.as_str());
        Kin::new([vec![resource], rest.to_vec()].concat(), group)
    }

    fn marking(&self, id: &ResourceId) -> [(&'static str, String); 3] {
        [
            ("HEARTH_RESOURCE", id.to_string()),
            ("HEARTH_NODE", self.node.to_string()),
            ("HEARTH_DIR", self.ha_dir.display().to_string()),
        ]
    }

    /// What every script of this machine is told, whatever it is there for.
    pub fn surroundings(&self) -> BTreeMap<String, OsString> {
        // Heartbeat has them beside resource.d, hearth ships them in it.
        let beside = self.resource_dirs.iter().filter(|directory| directory.ends_with("resource.d"));
        let functions = std::iter::once(self.ha_dir.as_path())
            .chain(beside.filter_map(|directory| directory.parent()))
            .chain(self.resource_dirs.iter().map(PathBuf::as_path))
            .map(|directory| directory.join("shellfuncs"))
            .find(|path| path.is_file())
            .unwrap_or_else(|| self.ha_dir.join("shellfuncs"));
        let mut all: BTreeMap<String, OsString> = BTreeMap::from([
            ("PATH".into(), "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin".into()),
            ("LC_ALL".into(), "C".into()),
            ("HOME".into(), "/".into()),
            ("HA_DIR".into(), self.ha_dir.clone().into()),
            ("HA_FUNCS".into(), functions.into()),
            ("HA_CURHOST".into(), self.node.to_string().into()),
            ("HA_LOGD".into(), "no".into()),
            ("HA_DATEFMT".into(), "%Y/%m/%d_%T ".into()),
            ("HA_NICEFAILBACK".into(), "yes".into()),
            ("HA_RSCTMP".into(), "/run/resource-agents".into()),
            ("HA_debug".into(), "0".into()),
            ("OCF_ROOT".into(), self.ocf_root.clone().into()),
        ]);
        all.extend(self.env.iter().map(|(name, value)| (name.clone(), value.into())));
        all
    }

    pub(super) fn environment(&self, id: &ResourceId, found: &Found) -> Vec<(OsString, OsString)> {
        let mut all = BTreeMap::from([("HA_RESOURCEDIR".to_owned(), found.directory.clone().into())]);
        if found.manner == Manner::Ocf && Path::new(BASH).exists() {
            all.insert("SHELL".to_owned(), BASH.into());
        }
        all.extend(self.surroundings());
        if let Some((folder, socket)) = self.tools.as_ref().filter(|_| found.manner == Manner::Ocf) {
            // Agents call them by their full names below that folder, or by their names alone.
            let path = all.get("PATH").cloned().unwrap_or_default();
            let path = format!("{}:{}", folder.display(), path.display());
            all.extend([("PATH".to_owned(), path.into()), ("HA_SBIN_DIR".to_owned(), folder.clone().into())]);
            all.insert("HEARTH_SOCKET".to_owned(), socket.clone().into());
        }
        // Last: a resource must not lose the marks by which it is found.
        all.extend(self.marking(id).map(|(name, value)| (name.to_string(), value.into())));
        all.into_iter().map(|(name, value)| (name.into(), value)).collect()
    }
}
