//! The harness: creates guests, runs scenarios, checks the results and prints the measurements.

mod address;
mod apt;
mod cache;
mod checker;
mod client;
mod cpio;
mod debian;
mod event;
mod expectations;
mod image;
mod kernel;
mod machine;
mod network;
mod nfs;
mod platform;
mod portability;
mod qemu;
mod scenarios;
mod script;
mod setup;
mod storage;
mod testbed;

use nix::sys::signal::{SigSet, Signal};
use platform::Platform;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

/// Runs the scenarios whose names contain one of `filters`, or all of them if there is no filter.
///
/// Some words select a fixed set: `short` the two scenarios of `./run test-core`, `lvs` virtual servers, `links`
/// a bond, `disks` disks, and `beside` the comparison with keepalived. The scenarios on Debian guests, `nfs` and
/// `storage [SCENARIO]...`, run only when they are named, as do `kernels [SERIES]...` and `mixed`. `HEARTH_VM_KERNEL`
/// selects another kernel series for the amd64 guests.
pub fn run(filters: &[String]) -> ExitCode {
    let began = Instant::now();
    install_signal_cleanup();
    match run_selected(filters) {
        Ok(true) => {
            println!("all scenarios passed in {:.0} s", began.elapsed().as_secs_f64());
            ExitCode::SUCCESS
        }
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("test-vm: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run_selected(filters: &[String]) -> anyhow::Result<bool> {
    let executable = std::env::current_exe()?;
    let programs = executable.parent().map_or_else(PathBuf::new, PathBuf::from);
    // The programs are in target/debug, and downloads are cached next to it in target/vm.
    let cache_dir = programs.parent().map_or_else(PathBuf::new, |target| target.join("vm"));

    if let [word, series @ ..] = filters
        && word == "kernels"
    {
        return portability::run_kernels(&cache_dir, &programs, series);
    }

    let platform =
        std::env::var("HEARTH_VM_KERNEL").map_or(Ok(Platform::DEFAULT), |name| Platform::with_kernel(&name))?;
    let image = image::build_guest_image(&cache_dir, &programs, platform)?;

    match filters {
        [word] if word == "mixed" => portability::run_mixed(&image),
        [word] if word == "nfs" => nfs::run(&image),
        [word, names @ ..] if word == "storage" => storage::run(&image, names),
        [word] if script::is_keyword(word) || (script::has_matching_script(word) && !scenarios::is_known(word)) => {
            script::run(&image, Some(word))
        }
        [] => Ok(scenarios::run(&image, filters)? & script::run(&image, None)?),
        _ => scenarios::run(&image, filters),
    }
}

/// The temporary directories created so far. Some of them may already have been removed.
static TEMP_DIRS: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

/// Registers a directory for removal if the harness is terminated by a signal.
fn remove_on_signal(dir: &Path) {
    TEMP_DIRS.lock().unwrap_or_else(PoisonError::into_inner).push(dir.to_owned());
}

/// Starts a thread that removes the temporary directories and exits on a termination signal. The kernel then kills
/// every QEMU process.
fn install_signal_cleanup() {
    let mut signals = SigSet::empty();
    for signal in [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP] {
        signals.add(signal);
    }

    // Block the signals before any other thread exists, so that all threads inherit the mask and only this one receives
    // them.
    if signals.thread_block().is_ok() {
        std::thread::spawn(move || {
            if let Ok(signal) = signals.wait() {
                for dir in TEMP_DIRS.lock().unwrap_or_else(PoisonError::into_inner).iter() {
                    // The directory may already have been removed.
                    let _ = std::fs::remove_dir_all(dir);
                }
                std::process::exit(128 + signal as i32);
            }
        });
    }
}
