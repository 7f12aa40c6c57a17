//! Tests Hearth on virtual machines: two QEMU guests, or three with a witness, each with its own kernel, disks and
//! hardware watchdog (i6300esb).
//!
//! These tests cover faults that namespaces cannot produce: a kernel crash, a frozen CPU, a power cut, and a guest that
//! the hypervisor pauses. They also show that a real watchdog resets a node that nothing else can stop. The harness
//! provides the network, the power switches and the clock. It does not trust Hearth's reports, but observes mounts,
//! acknowledged writes, resets and the file system itself.
//!
//! The same program runs inside the guests as the init process, the writer on the shared disk, the client and server of
//! test connections, and the fence agent that controls the harness's power switches. The program name selects the role.
//!
//! The harness uses none of Hearth's crates and does not depend on how Hearth decides. It leaves nothing behind: each
//! QEMU process is killed by its pid, or by the kernel if the harness itself is killed, and all files are in one
//! temporary directory or below `target/vm`.

mod guest;
mod host;
mod sys;

use std::path::Path;
use std::process::ExitCode;

fn main() -> ExitCode {
    let mut arguments = std::env::args();
    let name = arguments.next().unwrap_or_default();
    match Path::new(&name).file_name().and_then(|name| name.to_str()) {
        _ if std::process::id() == 1 => guest::init::run(),
        Some("vm-writer") => guest::writer::run(&arguments.collect::<Vec<_>>()),
        Some("vm-holds") => guest::holds::run(),
        Some("fence_vm") => guest::fence_agent::run(),
        Some("vm-talker") => guest::talker::run(&arguments.collect::<Vec<_>>()),
        _ => host::run(&arguments.collect::<Vec<_>>()),
    }
}
