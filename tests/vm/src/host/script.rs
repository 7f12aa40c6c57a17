//! Runs the tests that need one complete kernel: a single guest, in which network namespaces act as the nodes.
//!
//! A shell script runs the scenario and checks the results. Each output line that begins with `ok` or `FAILED` is a
//! test result, and each table row is a measurement.

use super::image::{GuestImage, add_host_tool};
use super::qemu::FAST_EMULATION_ARGS;
use crate::sys;
use anyhow::{Context, ensure};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// The prelude of every script.
const SCRIPT_PRELUDE: &str = include_str!("../guest/lab.sh");
/// The scripts, each of which runs in its own guest: the keyword that selects it, its title, and its text.
const GUEST_SCRIPTS: [(&str, &str, &str); 8] = [
    ("lvs", "virtual servers: connections that are kept", include_str!("../guest/lvs.sh")),
    ("lvs", "virtual servers: as the manual says", include_str!("../guest/manual.sh")),
    ("lvs", "virtual servers: how connections are spread", include_str!("../guest/spread.sh")),
    ("lvs", "virtual servers: two machines that are directors and real servers", include_str!("../guest/both.sh")),
    ("crowd", "checks and takeovers with 200,000 IPVS entries", include_str!("../guest/crowd.sh")),
    ("links", "a bond whose cables are pulled, and clocks that are set", include_str!("../guest/links.sh")),
    ("disks", "disks of every kind, and what keeps them in use", include_str!("../guest/disks.sh")),
    (BENCHMARK_KEYWORD, "virtual servers and those of keepalived", include_str!("../guest/beside.sh")),
];
/// The keyword of the benchmark, which runs only when it is named.
const BENCHMARK_KEYWORD: &str = "beside";
/// The host programs that all scripts use.
const COMMON_HOST_TOOLS: &[&str] = &["ip", "nft"];
const DISK_TOOLS: &[&str] = &[
    "blkid",
    "cryptsetup",
    "dmsetup",
    "losetup",
    "lvm",
    "mkfs.ext4",
    "mount",
    "nsenter",
    "sgdisk",
    "swapoff",
    "umount",
];
const KERNEL_ARGS: &str = "console=ttyS0 quiet rdinit=/etc/lvs panic=-1 no_timer_check random.trust_cpu=on";
/// Makes the guest's clock count instructions. The clock stops while a busy host runs something else, and skips ahead
/// when the guest is idle.
const VIRTUAL_CLOCK_ARGS: [&str; 6] = ["-accel", "tcg,thread=single", "-cpu", "qemu64", "-icount", "shift=1,sleep=off"];
/// The timeout of a guest script. A script takes a minute or two in software emulation, and many times longer on a very
/// busy host.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(2700);

/// Returns true if `word` is the keyword of a script.
pub fn is_keyword(word: &str) -> bool {
    GUEST_SCRIPTS.iter().any(|(keyword, ..)| *keyword == word)
}

/// Returns true if a script has `word` as its keyword or in its title.
pub fn has_matching_script(word: &str) -> bool {
    GUEST_SCRIPTS.iter().any(|script| matches_word(script, word))
}

fn matches_word((keyword, title, _): &(&str, &str, &str), word: &str) -> bool {
    *keyword == word || title.contains(word)
}

/// Runs the scripts that match `word`, or all except the benchmark. Returns true if all passed.
///
/// # Errors
/// When a guest cannot be created, or reports no result.
pub fn run(image: &GuestImage, word: Option<&str>) -> anyhow::Result<bool> {
    let mut scripts = GUEST_SCRIPTS
        .iter()
        .filter(|script| word.map_or(script.0 != BENCHMARK_KEYWORD, |word| matches_word(script, word)));
    scripts.try_fold(true, |passed, (word, title, script)| {
        let tools: &[&str] = match *word {
            "disks" => DISK_TOOLS,
            BENCHMARK_KEYWORD => &["keepalived"],
            _ => &[],
        };
        Ok(passed & run_script(image, title, &format!("{SCRIPT_PRELUDE}{script}"), tools)?)
    })
}

fn run_script(image: &GuestImage, title: &str, script: &str, tools: &[&str]) -> anyhow::Result<bool> {
    println!("--- {title}");
    let dir = tempfile::tempdir()?;
    super::remove_on_signal(dir.path());

    let mut archive = image.base_initrd.clone();
    archive.add_file("etc/lvs", 0o755, script.as_bytes());
    for name in COMMON_HOST_TOOLS.iter().chain(tools) {
        add_host_tool(&mut archive, name)?;
    }
    let initrd = dir.path().join("initrd");
    std::fs::write(&initrd, archive.into_bytes())?;

    let mut command = Command::new("qemu-system-x86_64");
    command.args(["-nodefaults", "-no-user-config", "-display", "none", "-no-reboot", "-smp", "1", "-m", "640M"]);
    command.args(VIRTUAL_CLOCK_ARGS).arg("-kernel").arg(&image.kernel).arg("-initrd").arg(&initrd);
    command.args(["-append", &format!("{KERNEL_ARGS} {FAST_EMULATION_ARGS}"), "-serial", "stdio"]);
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    sys::configure_child(&mut command, Vec::new());
    let mut child = command.spawn().context("QEMU cannot be started")?;

    let console = child.stdout.take().context("a pipe")?;
    let (sender, lines) = channel();
    std::thread::spawn(move || {
        for line in BufReader::new(console).lines().map_while(Result::ok) {
            if sender.send(line).is_err() {
                break;
            }
        }
    });

    let (deadline, mut output, mut result_count) = (Instant::now() + SCRIPT_TIMEOUT, Vec::new(), 0);
    loop {
        match lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            Ok(line) => {
                let line = line.trim_end().to_owned();
                if line.starts_with("ok ") || line.starts_with("FAILED ") {
                    println!("{line}");
                    result_count += 1;
                } else if line.starts_with("| ") {
                    println!("{line}");
                }
                output.push(line);
            }
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                child.kill()?;
                output.push(format!("FAILED the script took longer than {SCRIPT_TIMEOUT:?}"));
                break;
            }
        }
    }
    child.wait()?;

    let has_finished = output.iter().any(|line| line == "ok all was played");
    let has_failure = output.iter().any(|line| line.starts_with("FAILED"));
    let passed = has_finished && !has_failure;
    if !passed || std::env::var_os("HEARTH_VM_STORY").is_some() {
        println!("{}", output.join("\n"));
    }
    ensure!(result_count > 0, "the guest reported no result");
    Ok(passed)
}
