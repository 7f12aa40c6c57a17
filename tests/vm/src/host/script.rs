//! What needs no more than one kernel, but a whole one: a guest in which network namespaces are the machines. Its script plays
//! everything and judges; each line that begins with `ok` or `FAILED` is a verdict, and each line of a table a figure.

use super::kit::{Kit, tool};
use super::qemu::CHEAP;
use crate::sys;
use anyhow::{Context, ensure};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// What every script begins with.
const LAB: &str = include_str!("../guest/lab.sh");
/// What is played, each in a guest of its own: the word that asks for it, what it is about, and the script.
const SCRIPTS: [(&str, &str, &str); 8] = [
    ("lvs", "virtual servers: connections that are kept", include_str!("../guest/lvs.sh")),
    ("lvs", "virtual servers: as the manual says", include_str!("../guest/manual.sh")),
    ("lvs", "virtual servers: how connections are spread", include_str!("../guest/spread.sh")),
    ("lvs", "virtual servers: two machines that are directors and real servers", include_str!("../guest/both.sh")),
    ("crowd", "checks and takeovers with 200,000 IPVS entries", include_str!("../guest/crowd.sh")),
    ("links", "a bond whose cables are pulled, and clocks that are set", include_str!("../guest/links.sh")),
    ("disks", "disks of every kind, and what keeps them in use", include_str!("../guest/disks.sh")),
    (FIGURES, "virtual servers and those of keepalived", include_str!("../guest/beside.sh")),
];
/// What is measured, not judged: only who asks for it gets it.
const FIGURES: &str = "beside";
/// Programs of this machine that scripts use.
const TOOLS: &[&str] = &["ip", "nft"];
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
const BOOT: &str = "console=ttyS0 quiet rdinit=/etc/lvs panic=-1 no_timer_check random.trust_cpu=on";
/// The guest's clock counts its instructions: it stands still while a busy machine does something else, and who only waits is
/// there at once.
const CLOCK: [&str; 6] = ["-accel", "tcg,thread=single", "-cpu", "qemu64", "-icount", "shift=1,sleep=off"];
/// In software it takes a minute or two; where the machine is very busy, many times that.
const LIMIT: Duration = Duration::from_secs(2700);

/// Whether there are scripts for that word, or with it in what they are about.
pub fn is_known(word: &str) -> bool {
    SCRIPTS.iter().any(|script| is_it(script, word))
}

fn is_it((known, title, _): &(&str, &str, &str), word: &str) -> bool {
    *known == word || title.contains(word)
}

/// Plays those of a word, or all; whether all went well.
///
/// # Errors
/// When a guest cannot be made, or says nothing any more.
pub fn play(kit: &Kit, word: Option<&str>) -> anyhow::Result<bool> {
    let mut scripts = SCRIPTS.iter().filter(|script| word.map_or(script.0 != FIGURES, |word| is_it(script, word)));
    scripts.try_fold(true, |well, (word, title, script)| {
        let tools: &[&str] = match *word {
            "disks" => DISK_TOOLS,
            FIGURES => &["keepalived"],
            _ => &[],
        };
        Ok(well & one(kit, title, &format!("{LAB}{script}"), tools)?)
    })
}

fn one(kit: &Kit, title: &str, script: &str, tools: &[&str]) -> anyhow::Result<bool> {
    println!("--- {title}");
    let folder = tempfile::tempdir()?;
    super::leaves(folder.path());
    let mut archive = kit.base.clone();
    archive.file("etc/lvs", 0o755, script.as_bytes());
    for name in TOOLS.iter().chain(tools) {
        tool(&mut archive, name)?;
    }
    let initrd = folder.path().join("initrd");
    std::fs::write(&initrd, archive.finish())?;
    let mut command = Command::new("qemu-system-x86_64");
    command.args(["-nodefaults", "-no-user-config", "-display", "none", "-no-reboot", "-smp", "1", "-m", "640M"]);
    command.args(CLOCK).arg("-kernel").arg(&kit.kernel).arg("-initrd").arg(&initrd);
    command.args(["-append", &format!("{BOOT} {CHEAP}"), "-serial", "stdio"]);
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    sys::tie(&mut command, Vec::new());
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
    let (until, mut said, mut verdicts) = (Instant::now() + LIMIT, Vec::new(), 0);
    loop {
        match lines.recv_timeout(until.saturating_duration_since(Instant::now())) {
            Ok(line) => {
                let line = line.trim_end().to_owned();
                if line.starts_with("ok ") || line.starts_with("FAILED ") {
                    println!("{line}");
                    verdicts += 1;
                } else if line.starts_with("| ") {
                    println!("{line}");
                }
                said.push(line);
            }
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                child.kill()?;
                said.push(format!("FAILED it took longer than {LIMIT:?}"));
                break;
            }
        }
    }
    child.wait()?;
    let well =
        said.iter().any(|line| line == "ok all was played") && !said.iter().any(|line| line.starts_with("FAILED"));
    if !well || std::env::var_os("HEARTH_VM_STORY").is_some() {
        println!("{}", said.join("\n"));
    }
    ensure!(verdicts > 0, "the guest gave no verdict");
    Ok(well)
}
