//! The runtime's part of `hearth apply` and `hearth key rotate` (R-JOIN-6): operations on this node's files, which a
//! peer may also request, and the installation of the version that the cluster has agreed on.

mod installer;
mod rpc;
pub(crate) mod shared;

pub(crate) use rpc::NOT_RESPONDING;
pub use rpc::receive_frames;

use super::main_request::MainRequest;
use crate::admin::control::clients::ControlClients;
use crate::admin::port_probe::PortProbe;
use crate::admin::reload::{ConfigEdit, ReloadJob, ReloadOutcome};
use crate::admin::versions::comments::read_with_known_comments;
use crate::admin::versions::edit::config_files;
use crate::admin::versions::store::VersionStore;
use crate::admin::versions::{referenced, variants};
use crate::config::setup::Directories;
use crate::messages::LoopSender;
use crate::resources::readiness::ReadinessTester;
use anyhow::{Context, anyhow, bail, ensure};
use hearth_api::{ConfigFiles, FileOperation, FileResult, KeyStep, Progress, Reply, Request};
use hearth_config::{Config, KeyMethod, Keys, Sources};
use hearth_controller::Input;
use hearth_types::NodeName;
use rpc::Rpc;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// The error for a request or response that cannot be decoded.
const OTHER_VERSION: &str = "that node runs a different version of hearthd";
/// The number of ports that this node probes for drills at the same time. Each has a thread.
const MAX_PROBES: usize = 8;
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The service that distributes and installs configuration files. Clones share their state.
#[derive(Clone)]
pub(crate) struct DeployService(Arc<DeployInner>);

struct DeployInner {
    local: NodeName,
    directories: Directories,
    store: VersionStore,
    rpc: Rpc,
    loop_sender: LoopSender,
    to_main: mpsc::Sender<MainRequest>,
    readiness: ReadinessTester,
    clients: ControlClients,
    shared: shared::SharedFiles,
    state: Mutex<DeployState>,
    /// Held during an attempt to install a version, so that an older one cannot finish after a newer one.
    install_lock: tokio::sync::Mutex<()>,
    loaded: tokio::sync::Notify,
}

struct DeployState {
    /// The texts that the running configuration was parsed from.
    running_sources: Arc<Sources>,
    nodes: Vec<NodeName>,
    keys: Keys,
    /// The id of the version that should be installed.
    target_version: Option<u64>,
    /// The error from the last failed attempt to install the target version.
    install_error: Option<String>,
    /// The id of the most recently started key rotation. Steps of an earlier rotation are rejected, so that two
    /// rotations cannot interleave.
    rotation_id: Option<u64>,
    /// The probes of drills, by group and port.
    probes: BTreeMap<(String, u16), PortProbe>,
}

impl DeployService {
    pub(crate) fn new(
        config: &Config,
        running: Sources,
        directories: &Directories,
        loop_sender: LoopSender,
        to_main: mpsc::Sender<MainRequest>,
        (readiness, clients): (ReadinessTester, ControlClients),
    ) -> std::io::Result<DeployService> {
        // No resource may start with half of a copy.
        if let Err(error) = shared::recover(&directories.state) {
            tracing::error!("the files of an interrupted `hearth sync` may be mixed: {error:#}");
        }
        let (store, rpc) = (VersionStore::new(&directories.state), Rpc::new(loop_sender.clone()));
        let (running_sources, nodes, keys) = (Arc::new(running), config.cluster.nodes.clone(), config.keys.clone());
        let state = Mutex::new(DeployState {
            running_sources,
            nodes,
            keys,
            target_version: None,
            install_error: None,
            rotation_id: None,
            probes: BTreeMap::new(),
        });
        let (local, install_lock) = (config.cluster.local.clone(), tokio::sync::Mutex::default());
        let directories = directories.clone();

        let deploy = DeployService(Arc::new(DeployInner {
            local,
            directories,
            store,
            rpc,
            loop_sender,
            to_main,
            readiness,
            clients,
            shared: shared::SharedFiles::new(crate::os::random::random_bytes()?),
            state,
            install_lock,
            loaded: Default::default(),
        }));
        tokio::spawn(deploy.clone().update_baseline(None));
        tokio::spawn(deploy.clone().watch_files());
        let _ = deploy.0.clients.deploy.set(deploy.clone());
        Ok(deploy)
    }

    /// Records the current contents of the files that `version` refers to. Uses the running configuration if `version`
    /// is `None`. Also makes the files with passwords private, and saves the running configuration for the next start.
    async fn update_baseline(self, version: Option<ConfigFiles>) {
        // Reloads and installations would otherwise overwrite each other's update.
        let _installing = match version {
            Some(_) => None,
            None => Some(self.0.install_lock.lock().await),
        };

        let (directories, running) = (self.0.directories.clone(), self.running_sources());
        let update = move |_: &VersionStore| {
            crate::config::files::restrict_loaded_files(&directories.config, &running);
            crate::config::fallback::save_loaded_files(&directories, &running);
            referenced::update_baseline(&directories, &version.unwrap_or_else(|| config_files(&running)))
        };
        // Without a baseline, an edited file counts as intentionally different, and `hearth apply` reports that.
        let _ = self.with_store(update).await;
    }

    fn state(&self) -> MutexGuard<'_, DeployState> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn directories(&self) -> &Directories {
        &self.0.directories
    }

    /// Sends a request of the user `by` to the controller. Returns `None` if there is no reply within `timeout`.
    pub(crate) async fn query_controller(&self, request: Request, by: String, timeout: Duration) -> Option<Reply> {
        self.0.clients.query_controller(&self.0.loop_sender, request, by, timeout).await
    }

    /// Waits until the attempts to install a version that have been requested so far have ended.
    pub(crate) async fn wait_for_installation(&self) {
        // A task that was spawned a moment ago must queue for the lock first.
        tokio::task::yield_now().await;
        drop(self.0.install_lock.lock().await);
    }

    /// Returns the texts that the running configuration was parsed from.
    pub(crate) fn running_sources(&self) -> Arc<Sources> {
        self.state().running_sources.clone()
    }

    /// Records the configuration that the daemon has just loaded, and updates the baseline of its referenced files.
    pub(crate) fn on_loaded(&self, config: &Config, sources: Sources) {
        let mut state = self.state();
        (state.running_sources, state.nodes, state.keys) =
            (Arc::new(sources), config.cluster.nodes.clone(), config.keys.clone());
        tokio::spawn(self.clone().update_baseline(None));
        self.0.shared.reset();
        self.0.loaded.notify_one();
    }

    /// Waits until the daemon has loaded its files again.
    pub(crate) async fn wait_for_load(&self) {
        self.0.loaded.notified().await;
    }

    /// Handles an RPC frame from a peer.
    pub(crate) fn receive_frame(&self, peer: NodeName, frame: &[u8]) {
        let Some((request, responder)) = self.0.rpc.receive_frame(peer.clone(), frame) else { return };

        let this = self.clone();
        tokio::spawn(async move {
            let result = match serde_json::from_slice(&request) {
                Ok(operation) => this.run_locally(operation).await.map(|result| result_for_node(result, &peer)),
                Err(_) => Err(anyhow!(OTHER_VERSION)),
            };
            let response = serde_json::to_vec(&result.unwrap_or_else(to_failure));
            this.0.rpc.respond(responder, response.unwrap_or_default());
        });
    }

    /// Executes an operation on `node`, which may be the local node.
    pub(crate) async fn run_on_node(&self, node: &NodeName, operation: FileOperation) -> FileResult {
        let operation = match operation {
            FileOperation::Check(files) => FileOperation::Check(files.for_node(node.as_str())),
            FileOperation::Store(id, files) => FileOperation::Store(id, files.for_node(node.as_str())),
            other => other,
        };
        let result = match *node == self.0.local {
            true => self.run_locally(operation).await,
            false => self.run_on_peer(node, &operation).await,
        };
        result.unwrap_or_else(to_failure)
    }

    async fn run_on_peer(&self, node: &NodeName, operation: &FileOperation) -> anyhow::Result<FileResult> {
        let request = serde_json::to_vec(operation)?;
        let response = self.0.rpc.call(node, request).await?;
        serde_json::from_slice(&response).map_err(|_| anyhow!(OTHER_VERSION))
    }

    async fn run_locally(&self, operation: FileOperation) -> anyhow::Result<FileResult> {
        match operation {
            FileOperation::Check(files) => {
                Ok(FileResult::Checked(self.load_with_edit(ConfigEdit::Check(files)).await?.check))
            }
            FileOperation::Store(id, files) => {
                let directories = self.0.directories.clone();
                let put = move |store: &VersionStore| {
                    store.write_version(id, &files).map(|()| referenced::write_missing_files(&directories, &files))
                };
                self.with_store(put).await??;
                Ok(FileResult::Done)
            }
            FileOperation::Fetch(id) => self.fetch_version(id).await,
            FileOperation::Running => Ok(FileResult::Running(self.current_files().await?)),
            FileOperation::Attach(files) => {
                let directories = self.0.directories.clone();
                Ok(FileResult::Running(
                    self.with_store(move |_| referenced::attach_local_copies(&directories, files)).await?,
                ))
            }
            FileOperation::Progress(id) => {
                if self.with_store(VersionStore::installed_id).await? == Some(id) {
                    return Ok(FileResult::Progress(Progress::Installed));
                }

                let state = self.state();
                let failure = state.install_error.clone().filter(|_| state.target_version == Some(id));
                Ok(FileResult::Progress(failure.map_or(Progress::Pending, Progress::Failed)))
            }
            FileOperation::ProbeGroup(group, port) => self.probe_group((group, port)).await,
            FileOperation::ListKeys => {
                let keys = &self.state().keys;
                let encrypts = keys.keys.get(&keys.signing).is_some_and(|key| key.method == KeyMethod::AesSiv);
                Ok(FileResult::Keys { numbers: keys.keys.keys().copied().collect(), encrypts })
            }
            FileOperation::RotateKey(rotation, step) => self.rotate_key(rotation, step).await,
            FileOperation::TestReadiness => {
                Box::pin(self.repeat_comparisons(Duration::ZERO)).await;
                let mut results = self.0.readiness.test_now().await?;
                results.iter_mut().for_each(|result| result.last_ran_ms = self.0.clients.last_ran_ms(&result.group));
                Ok(FileResult::Readiness(results))
            }
            FileOperation::OwnsPort(group, port) => {
                Ok(FileResult::OwnsPort(self.0.readiness.owns_port(&group, port).await))
            }
            FileOperation::RunCheck(group, name) => {
                self.0.readiness.run_check(&group, &name).await.map(FileResult::CheckPassed)
            }
            FileOperation::SharingGroups => {
                let config = self.0.readiness.config();
                let groups = config.permitted_groups().filter(|group| !config.shared_paths(&group.id).is_empty());
                Ok(FileResult::Groups(groups.map(|group| group.id.to_string()).collect()))
            }
            FileOperation::Shared(group, operation) => {
                self.run_shared(group.as_str().into(), operation).await.map(FileResult::Shared)
            }
            FileOperation::RefreshFiles => {
                let has_changed = Box::pin(self.repeat_comparisons(Duration::ZERO)).await;
                if has_changed {
                    self.0.readiness.test_now().await?;
                }
                Ok(FileResult::CheckPassed(!has_changed))
            }
            FileOperation::ReloadService(id) => {
                let has_reloaded = self.0.readiness.reload_service(&id).await?;
                if has_reloaded {
                    let text = format!("{} was reloaded by `hearth resource reload`.", crate::secrets::mask(&id));
                    self.0.loop_sender.send_input(Input::FilesChanged(text));
                }
                Ok(FileResult::Reloaded(has_reloaded))
            }
            FileOperation::CountConnections(server) => {
                let run = self.0.directories.run.clone();
                let count = move || crate::director::count_connections(&run, &server);
                Ok(FileResult::Connections(tokio::task::spawn_blocking(count).await??))
            }
        }
    }

    /// Returns the report of the probe for a group and a port, and starts that probe if it is not running.
    async fn probe_group(&self, key: (String, u16)) -> anyhow::Result<FileResult> {
        self.state().probes.retain(|_, probe| probe.is_running());
        if let Some(probe) = self.state().probes.get(&key) {
            return Ok(FileResult::Probed(probe.read_report()));
        }

        // This node looks the address up itself, so that no request can make it connect to any other host.
        let reply = self.query_controller(Request::Status, "drill".into(), STATUS_TIMEOUT).await;
        let Some(Reply::Status { status }) = reply else { bail!(NOT_RESPONDING) };
        let group = status.groups.iter().find(|group| group.id == key.0);
        let address =
            group.and_then(|group| status.virtual_ip_of(group)).context("it knows no virtual IP of that group")?;

        let probes = &mut self.state().probes;
        ensure!(probes.len() < MAX_PROBES, "it is measuring for {MAX_PROBES} other drills");
        let probe = PortProbe::start((address, key.1).into())?;
        Ok(FileResult::Probed(probes.entry(key).or_insert(probe).read_report()))
    }

    /// Returns the running files, or those of an installed version that is waiting for a restart.
    async fn current_files(&self) -> anyhow::Result<ConfigFiles> {
        let (directories, running) = (self.0.directories.clone(), self.running_sources());
        self.with_store(move |store| {
            let on_disk = read_with_known_comments(&directories).ok().map(|sources| config_files(&sources));
            let installed = store.installed_files();
            on_disk.filter(|files| Some(files) == installed.as_ref()).unwrap_or_else(|| config_files(&running))
        })
        .await
    }

    async fn fetch_version(&self, id: u64) -> anyhow::Result<FileResult> {
        let (files, installed) = self.with_store(move |store| (store.read_version(id), store.installed_id())).await?;
        let files = files.context("the files of that version are not stored there")?;
        let current = self.current_files().await?;
        let is_superseded = installed == Some(id) && current != files;
        let newer = is_superseded.then(|| variants::with_later_changes(&files, current));
        Ok(FileResult::Fetched { files, newer })
    }

    async fn rotate_key(&self, rotation: u64, step: KeyStep) -> anyhow::Result<FileResult> {
        {
            let mut state = self.state();
            if matches!(step, KeyStep::Add { .. }) {
                state.rotation_id = Some(rotation);
            } else if state.rotation_id != Some(rotation) {
                bail!("another key rotation has begun, or hearthd was restarted");
            }
        }

        self.load_with_edit(ConfigEdit::Keys(step)).await.map(|_| FileResult::Done)
    }

    /// Asks the main thread to load the files with `edit` applied. The request is serialised with all other reloads.
    pub(crate) async fn load_with_edit(&self, edit: ConfigEdit) -> anyhow::Result<ReloadOutcome> {
        let (reply_tx, reply_rx) = oneshot::channel();
        let stopping = || anyhow!("hearthd is stopping");
        let job = ReloadJob { commit: !matches!(edit, ConfigEdit::Check(_)), edit: Some(edit), force: false };
        self.0.to_main.send(MainRequest::Load { job, reply_tx }).await.map_err(|_| stopping())?;
        reply_rx.await.map_err(|_| stopping())?
    }

    /// Runs `work` on a thread that may block on disk I/O.
    async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&VersionStore) -> T + Send + 'static,
    ) -> anyhow::Result<T> {
        let store = self.0.store.clone();
        Ok(tokio::task::spawn_blocking(move || work(&store)).await?)
    }
}

/// Puts the files of `node` into a fetched version. A node that has missed the version adapts only its ha.cf, and would
/// otherwise install the haresources and resources.crm of this node.
fn result_for_node(result: FileResult, node: &NodeName) -> FileResult {
    let FileResult::Fetched { files, newer } = result else { return result };
    FileResult::Fetched {
        files: files.for_node(node.as_str()),
        newer: newer.map(|files| files.for_node(node.as_str())),
    }
}

fn to_failure(error: anyhow::Error) -> FileResult {
    FileResult::Failed(format!("{error:#}"))
}
