//! The search paths of scripts, and the environment that scripts receive.

use super::{CallingConvention, ScriptFile};
use crate::named_script::NamedScripts;
use crate::process::ProcessTracker;
use crate::process::cgroup::Cgroup;
use hearth_types::{NodeName, OpAction, OpTimeouts, ResourceId};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The shell that OCF agents receive in `SHELL`. The library of resource-agents passes bash syntax to it when an agent
/// calls `crm_mon`.
const BASH: &str = "/bin/bash";

/// The locations of scripts, and the settings that are passed to all of them.
#[derive(Clone, Debug)]
pub struct Scripts {
    /// The configuration directory: HA_DIR.
    pub ha_dir: PathBuf,
    /// The directories of heartbeat-class scripts. The first match wins.
    pub resource_dirs: Vec<PathBuf>,
    /// The directories of LSB scripts, which are searched after all of `resource_dirs`.
    pub init_dirs: Vec<PathBuf>,
    /// The root directory of OCF agents: OCF_ROOT.
    pub ocf_root: PathBuf,
    /// This node's name: HA_CURHOST.
    pub node: NodeName,
    /// This node's position among the nodes of ha.cf, from 1, as `crm_node -i` prints it.
    pub node_id: usize,
    /// The number of this node's clone instances, from 0.
    pub clone_number: usize,
    /// A directory that exists if this node was booted with systemd.
    pub systemd_dir: PathBuf,
    /// The directory of the tools through which OCF agents talk to the cluster, and the socket that these tools use.
    /// `None` if there are no such tools.
    pub tools: Option<(PathBuf, PathBuf)>,
    /// Additional variables by their full names, which override the defaults: `env` of ha.cf as HA_NAME,
    /// HA_LOGFACILITY, HA_LOGFILE and so on.
    pub env: BTreeMap<String, String>,
    /// The commands that checks and hooks refer to as `script:NAME`.
    pub named: Arc<NamedScripts>,
    /// The timeouts that apply if none is configured.
    pub default_timeouts: OpTimeouts,
    /// The operations whose timeout is configured, and is therefore obeyed even if it equals the default.
    pub configured_timeouts: Arc<BTreeSet<(ResourceId, OpAction)>>,
}

impl Scripts {
    /// Uses the default search path: `ha_dir`/resource.d, /etc/ha.d/resource.d, `shipped`, then /etc/init.d.
    pub fn with_default_dirs(ha_dir: &Path, shipped: &Path, node: NodeName) -> Scripts {
        let mut resource_dirs = vec![ha_dir.join("resource.d"), PathBuf::from("/etc/ha.d/resource.d"), shipped.into()];
        resource_dirs.dedup();
        let init_dirs = vec![PathBuf::from("/etc/init.d")];
        let systemd_dir = PathBuf::from("/run/systemd/system");
        let ocf_root = PathBuf::from("/usr/lib/ocf");
        let env = BTreeMap::new();
        let (ha_dir, node_id, clone_number) = (ha_dir.into(), 1, 0);
        Scripts {
            ha_dir,
            resource_dirs,
            init_dirs,
            ocf_root,
            node,
            node_id,
            clone_number,
            systemd_dir,
            tools: None,
            env,
            named: Arc::default(),
            default_timeouts: OpTimeouts::default(),
            configured_timeouts: Arc::default(),
        }
    }

    /// Adds the `env` settings of ha.cf, each as HA_NAME.
    pub fn with_env(mut self, env: &BTreeMap<String, String>) -> Scripts {
        self.env.extend(env.iter().map(|(name, value)| (format!("HA_{name}"), value.clone())));
        self
    }

    /// Adds the logging settings of ha.cf, under the names that scripts expect.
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

    /// Returns the tracker of a resource's processes, which also finds them by the variables that they inherit
    /// (R-TAKE-8). The variables include the node and the directory, so that two clusters on one host do not kill each
    /// other's processes.
    pub fn process_tracker(&self, id: &ResourceId) -> ProcessTracker {
        let [resource, cluster_markers @ ..] = self.marker_variables(id).map(|(name, value)| format!("{name}={value}"));
        let cgroup = Cgroup::for_resource(&cluster_markers.join(" "), id.as_str());
        ProcessTracker::new([vec![resource], cluster_markers.to_vec()].concat(), cgroup)
    }

    fn marker_variables(&self, id: &ResourceId) -> [(&'static str, String); 3] {
        [
            ("HEARTH_RESOURCE", id.to_string()),
            ("HEARTH_NODE", self.node.to_string()),
            ("HEARTH_DIR", self.ha_dir.display().to_string()),
        ]
    }

    /// Returns the environment that every script on this node receives, whatever its purpose.
    pub fn base_environment(&self) -> BTreeMap<String, OsString> {
        // Heartbeat installs the shell functions next to resource.d, and Hearth ships them inside it.
        let resource_dirs = self.resource_dirs.iter().filter(|directory| directory.ends_with("resource.d"));
        let functions = std::iter::once(self.ha_dir.as_path())
            .chain(resource_dirs.filter_map(|directory| directory.parent()))
            .chain(self.resource_dirs.iter().map(PathBuf::as_path))
            .map(|directory| directory.join("shellfuncs"))
            .find(|path| path.is_file())
            .unwrap_or_else(|| self.ha_dir.join("shellfuncs"));

        let mut env: BTreeMap<String, OsString> = BTreeMap::from([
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
        env.extend(self.env.iter().map(|(name, value)| (name.clone(), value.into())));
        env
    }

    pub(super) fn environment(&self, id: &ResourceId, script: &ScriptFile) -> Vec<(OsString, OsString)> {
        let mut env = BTreeMap::from([("HA_RESOURCEDIR".to_owned(), script.directory.clone().into())]);
        if script.convention == CallingConvention::Ocf && Path::new(BASH).exists() {
            env.insert("SHELL".to_owned(), BASH.into());
        }
        env.extend(self.base_environment());

        if let Some((dir, socket)) = self.tools.as_ref().filter(|_| script.convention == CallingConvention::Ocf) {
            // Agents call the tools either by their path in that directory or by their bare names.
            let path = env.get("PATH").cloned().unwrap_or_default();
            let path = format!("{}:{}", dir.display(), path.display());
            env.extend([("PATH".to_owned(), path.into()), ("HA_SBIN_DIR".to_owned(), dir.clone().into())]);
            env.insert("HEARTH_SOCKET".to_owned(), socket.clone().into());
        }

        // Add the markers last, so that nothing overrides the variables that identify the resource's processes.
        env.extend(self.marker_variables(id).map(|(name, value)| (name.to_string(), value.into())));
        env.into_iter().map(|(name, value)| (name.into(), value)).collect()
    }
}
