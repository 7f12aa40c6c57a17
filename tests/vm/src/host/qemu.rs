//! Starts a QEMU process: builds its command line, and creates the sockets that it inherits.

use super::event::{GUEST_NAMES, GuestIndex};
use super::platform::Arch;
use crate::sys;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Sender, channel};
use std::sync::{LazyLock, Mutex, PoisonError};

/// The memory of a guest in MiB, in addition to the memory for its initrd.
const BASE_MEMORY_MB: u64 = 128;
/// Kernel parameters for every guest.
///
/// * `panic=0`: a crashed kernel stays down until its watchdog resets the guest.
/// * `no_timer_check`: otherwise, a brief stall of the emulated CPU makes the kernel distrust its timer and hang
///   forever.
/// * `cma=0`: the arm64 kernel would otherwise reserve 64 MiB for devices.
const KERNEL_ARGS: &str = "quiet panic=0 no_timer_check random.trust_cpu=on cma=0";
/// Kernel parameters that halve the CPU time. With address randomisation, the emulator translates a program again each
/// time it is loaded.
pub const FAST_EMULATION_ARGS: &str = "norandmaps mitigations=off init_on_alloc=0";

/// The files and the architecture of one guest.
#[derive(Clone, Debug)]
pub struct GuestConfig {
    /// The architecture of the kernel and the programs.
    pub arch: Arch,
    /// The uncompressed kernel.
    pub kernel: PathBuf,
    /// The initial file system.
    pub initrd: PathBuf,
    /// The data disk that both guests share.
    pub shared_disk: PathBuf,
    /// The guest's private disk, for Hearth's state.
    pub local_disk: PathBuf,
    /// The disk for poison pills, which both guests share.
    pub pill_disk: PathBuf,
    /// The directory of the files to which the console output and the daemon's log are appended.
    pub log_dir: PathBuf,
    /// Set for a guest that runs Debian instead of busybox.
    pub debian: Option<DebianGuestConfig>,
}

/// The root disk and the size of a Debian guest.
#[derive(Clone, Debug)]
pub struct DebianGuestConfig {
    /// The root disk, which guests only read.
    pub image: PathBuf,
    /// The argument of QEMU's `-m`.
    pub memory: &'static str,
    /// The argument of QEMU's `-smp`.
    pub cpus: &'static str,
}

/// The harness's ends of the sockets that connect it to a guest.
pub struct GuestSockets {
    /// The QEMU Machine Protocol connection.
    pub qmp: UnixStream,
    /// Shell commands for the init process, and their responses.
    pub commands: UnixStream,
    /// Events from the init process.
    pub init_events: UnixStream,
    /// Events from the writer.
    pub writer_events: UnixStream,
    /// Samples of the exclusive resources that the guest holds.
    pub held_resource_samples: UnixStream,
    /// Requests from the fence agent, and their responses.
    pub power_requests: UnixStream,
    /// The serial line.
    pub serial: UnixStream,
    /// Both network cards.
    pub cards: [UnixDatagram; 2],
}

/// Starts QEMU for one guest.
///
/// # Errors
/// When QEMU cannot be started.
pub fn start_qemu(guest: GuestIndex, config: &GuestConfig) -> io::Result<(Child, GuestSockets)> {
    let mut qemu_fds: Vec<OwnedFd> = Vec::new();
    let mut pair = || -> io::Result<(UnixStream, i32)> {
        let (host_end, qemu_end) = UnixStream::pair()?;
        qemu_fds.push(qemu_end.into());
        Ok((host_end, qemu_fds.last().map_or(-1, AsRawFd::as_raw_fd)))
    };
    let (qmp, qmp_fd) = pair()?;
    let (commands, commands_fd) = pair()?;
    let (init_events, init_events_fd) = pair()?;
    let (writer_events, writer_events_fd) = pair()?;
    let (held_resource_samples, holds_fd) = pair()?;
    let (power_requests, power_fd) = pair()?;
    let (serial, serial_fd) = pair()?;
    let ((first, first_end), (second, second_end)) = (UnixDatagram::pair()?, UnixDatagram::pair()?);
    let card_fds = [first_end.as_raw_fd(), second_end.as_raw_fd()];
    qemu_fds.extend([first_end.into(), second_end.into()]);

    let mut command = base_command(guest, config);
    command.args(["-chardev", &format!("socket,id=qmp,fd={qmp_fd}"), "-mon", "chardev=qmp,mode=control"]);
    command.args(["-chardev", &format!("socket,id=line,fd={serial_fd}")]);
    command.args(match config.arch {
        Arch::Amd64 => ["-serial", "chardev:line"],
        // The board has only the console UART. The second port of this card is ttyS1, as on amd64.
        Arch::Arm64 => ["-device", "pci-serial-2x,chardev2=line"],
    });

    for (card, fd) in card_fds.into_iter().enumerate() {
        command.args(["-netdev", &format!("dgram,id=net{card},local.type=fd,local.str={fd}")]);
        let address = format!("52:54:00:00:0{card}:0{}", guest + 1);
        command.args(["-device", &format!("virtio-net-pci,netdev=net{card},mac={address},romfile=")]);
    }

    let ports = [
        ("orders", commands_fd),
        ("tell", init_events_fd),
        ("write", writer_events_fd),
        ("holds", holds_fd),
        ("power", power_fd),
    ];
    for (name, fd) in ports {
        command.args(["-chardev", &format!("socket,id={name},fd={fd}")]);
        command.args(["-device", &format!("virtserialport,chardev={name},name={name}")]);
    }

    sys::configure_child(&mut command, qemu_fds.iter().map(AsRawFd::as_raw_fd).collect());
    let child = spawn_from_spawner_thread(command)?;
    Ok((
        child,
        GuestSockets {
            qmp,
            commands,
            init_events,
            writer_events,
            held_resource_samples,
            power_requests,
            serial,
            cards: [first, second],
        },
    ))
}

/// Returns the argument of `-m` for a guest that runs from `initrd`.
///
/// The kernel holds the archive while it unpacks it into a tmpfs, which may fill half of the remaining memory.
fn guest_memory_arg(initrd: &Path) -> String {
    let size = initrd.metadata().map_or(0, |file| file.len().div_ceil(1 << 20));
    format!("{}M", BASE_MEMORY_MB + 3 * size)
}

fn base_command(guest: GuestIndex, config: &GuestConfig) -> Command {
    let mut command = Command::new(config.arch.emulator().0);
    command.stdin(Stdio::null()).stdout(Stdio::null());

    let (cpus, memory, init) = match &config.debian {
        Some(debian) => (debian.cpus, debian.memory.to_owned(), "/etc/boot"),
        None => ("1", guest_memory_arg(&config.initrd), "/init"),
    };
    command.args(["-nodefaults", "-no-user-config", "-display", "none", "-smp", cpus, "-m", &memory]);
    let (machine, tty) = match config.arch {
        Arch::Amd64 => (accelerator_args(), "ttyS0"),
        Arch::Arm64 => (["-machine", "virt,accel=tcg", "-cpu", "cortex-a53"], "ttyAMA0"),
    };
    command.args(machine);

    command.arg("-kernel").arg(&config.kernel).arg("-initrd").arg(&config.initrd);
    command.args(["-append", &format!("console={tty} {KERNEL_ARGS} {FAST_EMULATION_ARGS} rdinit={init}")]);
    command.args(["-action", "reboot=reset,shutdown=poweroff,panic=none,watchdog=reset", "-device", "i6300esb"]);
    command.args(["-object", "rng-builtin,id=chance", "-device", "virtio-rng-pci,rng=chance"]);

    let console = config.log_dir.join(format!("{}.console", GUEST_NAMES[guest]));
    command.args(["-chardev", &format!("file,id=console,path={},append=on", console.display())]);
    command.args(["-serial", "chardev:console"]);

    // The host kernel does not crash in these tests, so data that a guest has synced only needs to reach the host's
    // page cache.
    for (name, file) in [("shared", &config.shared_disk), ("own", &config.local_disk), ("slots", &config.pill_disk)] {
        let drive = format!("if=none,id={name},file={},format=raw,cache=unsafe,file.locking=off", file.display());
        command.args(["-drive", &drive, "-device", &format!("virtio-blk-pci,drive={name},share-rw=on")]);
    }
    if let Some(debian) = &config.debian {
        let drive = format!("if=none,id=debian,file={},format=raw,readonly=on", debian.image.display());
        command.args(["-drive", &drive, "-device", "virtio-blk-pci,drive=debian"]);
    }

    command.args(["-device", "virtio-serial-pci,max_ports=8"]);
    let log = config.log_dir.join(format!("{}.hearthd", GUEST_NAMES[guest]));
    command.args(["-chardev", &format!("file,id=log,path={},append=on", log.display())]);
    command.args(["-device", "virtserialport,chardev=log,name=log"]);
    command
}

/// Returns the arguments for KVM if the CPU supports it, and otherwise for software emulation. Opening /dev/kvm is not
/// sufficient, because some hosts offer it but cannot run such a kernel.
pub fn accelerator_args() -> [&'static str; 4] {
    let cpuinfo = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let mut flags = cpuinfo.lines().filter(|line| line.starts_with("flags")).flat_map(str::split_whitespace);
    let has_virtualization = flags.any(|flag| matches!(flag, "vmx" | "svm"));

    if has_virtualization && std::fs::OpenOptions::new().read(true).write(true).open(Path::new("/dev/kvm")).is_ok() {
        ["-accel", "kvm", "-cpu", "host"]
    } else {
        ["-accel", "tcg,thread=multi", "-cpu", "qemu64"]
    }
}

type SpawnRequest = (Command, Sender<io::Result<Child>>);

/// The thread that spawns all QEMU processes. The kernel kills a child when the thread that spawned it exits, so this
/// thread lasts as long as the harness.
static SPAWNER: LazyLock<Mutex<Sender<SpawnRequest>>> = LazyLock::new(|| {
    let (sender, requests) = channel::<SpawnRequest>();
    std::thread::spawn(move || {
        for (mut command, responder) in requests {
            // The caller is still waiting, so the send cannot fail.
            let _ = responder.send(command.spawn());
        }
    });
    Mutex::new(sender)
});

fn spawn_from_spawner_thread(command: Command) -> io::Result<Child> {
    let (sender, result) = channel();
    let spawner_gone = || io::Error::other("the thread that starts processes has ended");
    SPAWNER.lock().unwrap_or_else(PoisonError::into_inner).send((command, sender)).map_err(|_| spawner_gone())?;
    result.recv().map_err(|_| spawner_gone())?
}
