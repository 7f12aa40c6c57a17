//! A temporary site with its own scripts, and builders for operation requests.

use hearth_agents::cancel::Cancel;
use hearth_agents::process::procfs;
use hearth_agents::runner::{AddressFuture, AddressOps, Agents};
use hearth_agents::script::Scripts;
use hearth_types::{
    AddressSpec, AgentClass, NodeName, OnStopFail, OpAction, OpId, OpOutcome, OpRequest, OpResult, OpTimeouts,
    ResourceId, ResourceKind, ResourceSpec,
};
use nix::sys::signal::Signal;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// An address agent that never responds.
pub struct NoAddresses;

impl AddressOps for NoAddresses {
    fn run<'a>(&'a self, _: &'a OpRequest, _: &'a AddressSpec) -> AddressFuture<'a> {
        Box::pin(std::future::pending())
    }
}

pub fn repository_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").canonicalize().expect("the repository")
}

/// Writes an executable file.
pub fn write_program(path: &Path, text: &str) {
    let draft = tempfile::NamedTempFile::new().expect("a draft");
    fs::write(&draft, text).expect("a script");
    fs::set_permissions(&draft, fs::Permissions::from_mode(0o755)).expect("its mode");
    // Copy the file with `cp`. If this process had it open for writing, another test's child could briefly inherit the
    // descriptor, and the kernel would refuse to execute the file.
    assert!(Command::new("cp").arg(draft.path()).arg(path).status().expect("cp").success());
}

/// A temporary configuration directory with resource.d, init.d, and a directory for the scripts' output.
pub struct TestSite {
    pub dir: TempDir,
    pub scripts: Scripts,
}

impl TestSite {
    pub fn new() -> TestSite {
        let dir = tempfile::tempdir().expect("a directory");
        for name in ["resource.d", "init.d", "tmp", "ocf/resource.d/site"] {
            fs::create_dir_all(dir.path().join(name)).expect("a directory");
        }

        let shipped = repository_root().join("resources/heartbeat");
        let mut scripts = Scripts::with_default_dirs(dir.path(), &shipped, NodeName::from("nodea".to_string()));
        // Use nothing from the host that runs the tests.
        scripts.resource_dirs = vec![dir.path().join("resource.d"), shipped];
        scripts.init_dirs = vec![dir.path().join("init.d")];
        scripts.systemd_dir = dir.path().join("no-systemd");
        scripts.ocf_root = dir.path().join("ocf");
        scripts.env.insert("SITE".into(), dir.path().join("tmp").display().to_string());
        scripts.env.insert("HA_RSCTMP".into(), dir.path().join("tmp").display().to_string());
        TestSite { dir, scripts }
    }

    /// Writes a script of resource.d; `body` follows `#!/bin/sh`.
    pub fn write_script(&self, name: &str, body: &str) {
        self.write("resource.d", name, body);
    }

    pub fn write_init_script(&self, name: &str, body: &str) {
        self.write("init.d", name, body);
    }

    /// Writes an OCF agent of the provider `site`.
    pub fn write_ocf_agent(&self, name: &str, body: &str) {
        self.write("ocf/resource.d/site", name, body);
    }

    fn write(&self, subdir: &str, name: &str, body: &str) {
        write_program(&self.dir.path().join(subdir).join(name), &format!("#!/bin/sh\n{body}\n"));
    }

    /// Returns the path of the file that scripts see as $SITE/NAME.
    pub fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join("tmp").join(name)
    }

    pub fn read_file(&self, name: &str) -> String {
        fs::read_to_string(self.file(name)).unwrap_or_default()
    }

    pub fn agents(&self) -> Agents {
        Agents::new(self.scripts.clone(), Arc::new(NoAddresses))
    }

    pub async fn run(&self, request: OpRequest) -> OpOutcome {
        self.run_for_result(request).await.outcome
    }

    /// Runs an operation and returns its full result.
    pub async fn run_for_result(&self, request: OpRequest) -> OpResult {
        self.agents().run(request, Cancel::never()).await
    }

    /// Returns the live processes that this site's scripts have started.
    pub fn processes(&self) -> Vec<procfs::ProcessStat> {
        procfs::find_by_environment(&[format!("HEARTH_DIR={}", self.dir.path().display())]).expect("/proc")
    }
}

impl TestSite {
    /// Removes the control groups of resources that were never stopped.
    fn remove_cgroups(&self) {
        let Some(cluster) = self.scripts.process_tracker(&"any".into()).cluster_cgroup_dir() else { return };
        let deadline = Instant::now() + Duration::from_secs(5);
        // A killed process stays in its group until it is reaped.
        while cluster.is_dir() && Instant::now() < deadline {
            for entry in fs::read_dir(&cluster).into_iter().flatten().flatten() {
                let _ = fs::remove_dir(entry.path());
            }
            let _ = fs::remove_dir(&cluster);
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Returns the mount points below the site, in reverse mount order.
    fn mount_points(&self) -> Vec<PathBuf> {
        let table = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        let points = table.lines().rev().filter_map(|line| line.split(' ').nth(4));
        points
            .map(|point| PathBuf::from(point.replace("\\040", " ")))
            .filter(|path| path.starts_with(self.dir.path()))
            .collect()
    }
}

impl Drop for TestSite {
    fn drop(&mut self) {
        procfs::signal_all(&self.processes(), Signal::SIGKILL);
        self.remove_cgroups();
        for point in self.mount_points() {
            let _ = nix::mount::umount2(&point, nix::mount::MntFlags::MNT_DETACH);
        }
        // Removing the directory must never reach into something that is mounted there.
        let is_unmounted = self.mount_points().is_empty();
        self.dir.disable_cleanup(!is_unmounted);
    }
}

pub fn resource_spec(class: AgentClass, agent: &str, args: &[&str], kind: ResourceKind) -> ResourceSpec {
    let name = [&[agent], args].concat().join("::");
    ResourceSpec {
        id: ResourceId::from(name.as_str()),
        class,
        agent: agent.to_string(),
        args: args.iter().map(|arg| arg.to_string()).collect(),
        kind,
        exclusive_objects: BTreeSet::from([name.clone()]),
        timeouts: OpTimeouts::default(),
        monitor: None,
        on_stop_fail: OnStopFail::Block,
        probe_before_add: false,
        is_declared_data: false,
    }
}

pub fn op_request(action: OpAction, resource: ResourceSpec) -> OpRequest {
    let timeout = Duration::from_secs(20);
    let resource = Arc::new(resource);
    OpRequest { id: OpId(1), action, resource, timeout, lifetime: None, not_after: None, options: Default::default() }
}

/// Returns a request for a heartbeat-class script.
pub fn heartbeat_request(action: OpAction, agent: &str, args: &[&str]) -> OpRequest {
    op_request(action, resource_spec(AgentClass::Heartbeat, agent, args, ResourceKind::Script))
}

pub fn lsb_request(action: OpAction, agent: &str) -> OpRequest {
    op_request(action, resource_spec(AgentClass::Lsb, agent, &[], ResourceKind::Script))
}

/// Returns a request for this node's instance of a clone of `ocf:site:db`.
pub fn instance_request(action: OpAction) -> OpRequest {
    let spec = resource_spec(AgentClass::Heartbeat, "ocf:site:db", &["CRM_meta_notify=true"], ResourceKind::Script);
    op_request(action, ResourceSpec { id: "db@nodea".into(), ..spec })
}

/// Returns a request for the promoted role of [`instance_request`].
pub fn promoted_role_request(action: OpAction) -> OpRequest {
    let mut spec = ResourceSpec { id: "db:promoted".into(), ..ResourceSpec::clone(&instance_request(action).resource) };
    spec.args.push("CRM_meta_role=Promoted".into());
    op_request(action, spec)
}

pub fn with_timeout(mut request: OpRequest, timeout: Duration) -> OpRequest {
    request.timeout = timeout;
    request
}

/// Returns the message of a failure or timeout. Panics on any other outcome.
pub fn failure_message(outcome: OpOutcome) -> String {
    match outcome {
        OpOutcome::Failed { message, .. } | OpOutcome::TimedOut { message } => message,
        other => panic!("a failure was expected, not {other:?}"),
    }
}

/// Waits until the condition holds. Panics after ten seconds.
pub async fn eventually(description: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(10);
    while !condition() {
        assert!(Instant::now() < deadline, "not within 10 s: {description}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
