//! Test support for mounts: private mount namespaces, loop devices, and processes that keep a mount busy.

use crate::namespaces::run_in_namespaces;
use crate::support::{TestSite, eventually, op_request, resource_spec};
use hearth_agents::process::procfs::ProcessStat;
use hearth_types::{AgentClass, OpAction, OpOutcome, OpRequest, OpResult, ResourceKind};
use nix::fcntl::{OFlag, open};
use nix::sys::stat::Mode;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

/// Runs `body` in a child with a private mount namespace and a directory for mount records.
pub fn in_mount_namespace(body: impl Future<Output = ()>) {
    let setup_records = || {
        let run_dir = tempfile::tempdir().expect("a directory");
        hearth_agents::filesystem::set_run_dir(run_dir.path());
        run_dir
    };
    run_in_namespaces(&["--mount", "--propagation", "private"], setup_records, body);
}

pub fn mount_request(action: OpAction, device: &str, directory: &Path, fstype: &str, options: &str) -> OpRequest {
    let directory = directory.display().to_string();
    let (device, fstype, options) = (device.to_string(), fstype.to_string(), options.to_string());
    let kind = ResourceKind::Filesystem { device, directory, fstype, options };
    op_request(action, resource_spec(AgentClass::Native, "Filesystem", &[], kind))
}

/// The command that simulates a container: a shell with a private copy of our mount table.
pub const CONTAINER_COMMAND: [&str; 5] = ["unshare", "-m", "--propagation", "private", "sh"];

/// A file system that the agent has mounted on a temporary directory.
pub struct MountFixture {
    // This field is declared first, so that the disk is dropped before the directory that holds its image.
    disk: Option<LoopDisk>,
    pub site: TestSite,
    pub mount_point: PathBuf,
}

impl MountFixture {
    pub async fn on_disk() -> MountFixture {
        let site = TestSite::new();
        MountFixture::start(Some(LoopDisk::new(&site.file("disk"))), site).await
    }

    pub async fn in_memory() -> MountFixture {
        MountFixture::start(None, TestSite::new()).await
    }

    async fn start(disk: Option<LoopDisk>, site: TestSite) -> MountFixture {
        let mount_point = make_dir(&site, "here");
        let mounted = MountFixture { disk, site, mount_point };
        assert_eq!(mounted.run(OpAction::Start).await, OpOutcome::Ok);
        mounted
    }

    /// Returns the device, or `tmpfs` if there is no disk.
    pub fn device(&self) -> &str {
        self.disk.as_ref().map_or("tmpfs", |disk| &disk.0)
    }

    pub fn request(&self, action: OpAction) -> OpRequest {
        let fstype = if self.disk.is_some() { "ext4" } else { "tmpfs" };
        mount_request(action, self.device(), &self.mount_point, fstype, "")
    }

    pub async fn run(&self, action: OpAction) -> OpOutcome {
        self.site.run(self.request(action)).await
    }

    pub async fn stop(&self) -> OpResult {
        self.site.run_for_result(self.request(OpAction::Stop)).await
    }

    /// Returns true if the disk is unused, so that another node could mount it.
    pub fn is_free(&self) -> bool {
        is_disk_free(self.device())
    }
}

pub fn make_dir(site: &TestSite, name: &str) -> PathBuf {
    let path = site.file(name);
    std::fs::create_dir(&path).expect("a directory");
    path
}

pub fn run_shell(command: &str) -> bool {
    Command::new("sh").args(["-c", command]).status().expect("sh").success()
}

/// Returns the number of mounts whose mount point has the same last component as `directory`.
pub fn mount_count(directory: &Path) -> usize {
    let name = directory.file_name().expect("a name").to_string_lossy().replace(' ', "\\040");
    let table = std::fs::read_to_string("/proc/self/mountinfo").expect("mountinfo");
    table.lines().filter(|line| line.split(' ').nth(4).is_some_and(|path| path.ends_with(&format!("/{name}")))).count()
}

/// Returns true if the kernel allows an exclusive open, which proves that the disk is not mounted.
pub fn is_disk_free(disk: &str) -> bool {
    open(disk, OFlag::O_RDONLY | OFlag::O_EXCL | OFlag::O_CLOEXEC, Mode::empty()).is_ok()
}

/// A process that keeps a mount busy. It is killed on drop.
pub struct MountHolder(pub Child);

impl MountHolder {
    /// Starts a script in `directory`, and returns once it has executed its final program.
    pub async fn spawn(directory: &Path, script: &str) -> MountHolder {
        MountHolder::in_namespace(directory, &["sh"], script).await
    }

    /// Starts a script like [`MountHolder::spawn`], through a wrapper such as `unshare` that executes `sh`.
    pub async fn in_namespace(directory: &Path, program: &[&str], script: &str) -> MountHolder {
        let (first, args) = program.split_first().expect("a program");
        let holder = Command::new(first).args(args).args(["-c", script]).current_dir(directory).spawn();
        let holder = MountHolder(holder.expect("a process"));
        eventually("the holder is running", || matches!(holder.name().as_str(), "sleep" | "python3")).await;
        holder
    }

    pub fn name(&self) -> String {
        ProcessStat::try_read(self.0.id() as i32).map(|stat| stat.name).unwrap_or_default()
    }

    pub fn is_alive(&self) -> bool {
        ProcessStat::try_read(self.0.id() as i32).is_some_and(|stat| stat.is_alive())
    }
}

impl Drop for MountHolder {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A loop device over a new image file. It is detached on drop.
pub struct LoopDisk(pub String);

impl LoopDisk {
    /// Creates a disk with an ext4 file system.
    pub fn new(file: &Path) -> LoopDisk {
        LoopDisk::with_format(file, "8M", "mkfs.ext4 -q")
    }

    /// Creates a disk of `size`, and formats it with `command`.
    pub fn with_format(file: &Path, size: &str, command: &str) -> LoopDisk {
        assert!(run_shell(&format!("truncate -s {size} {0} && {command} {0}", file.display())), "{command}");
        let output = Command::new("losetup").args(["-f", "--show"]).arg(file).output().expect("losetup");
        assert!(output.status.success(), "losetup: {}", String::from_utf8_lossy(&output.stderr));
        LoopDisk(String::from_utf8_lossy(&output.stdout).trim().to_string())
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        run_shell(&format!("umount -A {0} 2>/dev/null; losetup -d {0}", self.0));
    }
}
