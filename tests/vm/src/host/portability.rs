//! Tests pairs on other kernels, and a pair with two architectures.

use super::image::{self, GuestImage};
use super::platform::Platform;
use super::{address, scenarios};
use anyhow::Context;
use std::path::Path;

/// The shared-disk scenarios for the pair with two architectures. Each ends with the disk mounted on the other node, so
/// each is listed twice to test both directions.
const DISK_SCENARIOS: [&str; 4] = ["orderly stop", "orderly stop", "power cut", "power cut"];

/// Tests a virtual IP on each of the kernel `series`, or on all if none is named. Returns true if all passed.
///
/// # Errors
/// When a series is unknown, or its guests cannot be built.
pub fn run_kernels(cache_dir: &Path, programs: &Path, series: &[String]) -> anyhow::Result<bool> {
    let platforms = match series {
        [] => Platform::KERNEL_SERIES.to_vec(),
        _ => series.iter().map(|name| Platform::with_kernel(name)).collect::<anyhow::Result<_>>()?,
    };
    platforms.into_iter().try_fold(true, |passed, platform| {
        println!("--- Linux {}", platform.name);
        let image = image::build_guest_image(cache_dir, programs, platform)?;
        Ok(passed & address::run_failovers([&image, &image])?)
    })
}

/// Tests a virtual IP and then a shared disk on an amd64 and an arm64 guest. Returns true if both passed.
///
/// # Errors
/// When the arm64 programs are missing, or the guests cannot be built.
pub fn run_mixed(amd64: &GuestImage) -> anyhow::Result<bool> {
    let programs = std::env::var_os("HEARTH_VM_ARM64")
        .context("set HEARTH_VM_ARM64 to a directory with hearth, hearthd and hearth-vm for arm64")?;
    let arm64 = image::build_guest_image(&amd64.cache_dir, Path::new(&programs), Platform::ARM64)?;
    let images = [amd64, &arm64];
    println!("--- virtual IP");
    Ok(address::run_failovers(images)? & scenarios::run_sequence(&images, &DISK_SCENARIOS)?)
}
