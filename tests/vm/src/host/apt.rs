//! Downloads Debian packages, also of other releases and architectures, without changing the host's apt configuration.

use super::image::{capture_stdout, run_checked};
use super::platform::Arch;
use anyhow::Context;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const DEBIAN_KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

/// A wrapper for apt that uses either the host's package lists or private ones.
pub struct Apt {
    /// The configuration file that selects private lists.
    config: Option<PathBuf>,
}

impl Apt {
    /// The host's own package lists.
    pub const HOST: Self = Self { config: None };

    /// Downloads the lists of `suites` from the host's Debian mirrors into `directory`, which must be absolute.
    ///
    /// # Errors
    /// When the host has no Debian mirror, or the mirror lacks a suite.
    pub fn with_private_lists(directory: &Path, suites: &[&str], arch: Arch) -> anyhow::Result<Self> {
        fs::create_dir_all(directory.join("lists/partial"))?;
        let mut sources = String::new();
        for suite in suites {
            sources +=
                &format!("deb [signed-by={DEBIAN_KEYRING} target=Packages] {} {suite} main\n", find_mirror(suite)?);
        }
        fs::write(directory.join("sources.list"), sources)?;

        let (config, directory, arch) = (directory.join("apt.conf"), directory.display(), arch.name());
        // The host's update hooks would refresh caches outside of the directory.
        let settings = format!(
            "#clear APT::Update;\n\
             Dir::Etc::SourceList \"{directory}/sources.list\";\n\
             Dir::Etc::SourceParts \"-\";\n\
             Dir::State::Lists \"{directory}/lists\";\n\
             Dir::State::Status \"/dev/null\";\n\
             Dir::Cache \"{directory}\";\n\
             APT::Default-Release \"\";\n\
             APT::Architecture \"{arch}\";\n\
             APT::Architectures \"{arch}\";\n"
        );
        fs::write(&config, settings)?;

        let apt = Self { config: Some(config) };
        apt.update_lists()?;
        Ok(apt)
    }

    /// Refreshes the package lists with `apt-get update`.
    ///
    /// # Errors
    /// When apt fails. Only root can refresh the host's lists.
    pub fn update_lists(&self) -> anyhow::Result<()> {
        capture_stdout(self.command("apt-get").args(["-qq", "update"])).map(drop)
    }

    /// Returns the name of the kernel package that `metapackage` depends on.
    ///
    /// # Errors
    /// When the lists do not contain it.
    pub fn resolve_kernel(&self, metapackage: &str) -> anyhow::Result<String> {
        let text = capture_stdout(self.command("apt-cache").args(["depends", metapackage]))?;
        let mut dependencies = text.lines().filter_map(|line| line.trim().strip_prefix("Depends: "));
        let kernel = dependencies.find(|name| name.starts_with("linux-image-"));
        kernel.map(str::to_owned).with_context(|| format!("apt knows no package {metapackage}"))
    }

    /// Downloads `packages` and extracts their files below `root`.
    ///
    /// # Errors
    /// When a package cannot be downloaded or extracted.
    pub fn download_and_extract(&self, packages: &[&str], root: &Path) -> anyhow::Result<()> {
        println!("downloading {}", packages.join(", "));
        fs::create_dir_all(root)?;
        let download = tempfile::tempdir_in(root)?;
        capture_stdout(self.command("apt-get").args(["-qq", "download"]).args(packages).current_dir(&download))?;
        for package in fs::read_dir(&download)? {
            run_checked(Command::new("dpkg-deb").arg("--extract").arg(package?.path()).arg(root))?;
        }
        Ok(())
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env("LC_ALL", "C");
        if let Some(config) = &self.config {
            command.arg("-c").arg(config);
        }
        command
    }
}

/// Returns the host's mirror of the archive that contains `suite`.
fn find_mirror(suite: &str) -> anyhow::Result<String> {
    let label = if suite.ends_with("-security") { "Debian-Security" } else { "Debian" };
    let filter = format!("Label: {label}");
    let mirrors = capture_stdout(Command::new("apt-get").args(["indextargets", "--format", "$(REPO_URI)", &filter]))?;
    let mirror = mirrors.lines().next().map(str::to_owned);
    mirror.with_context(|| format!("{suite} needs a mirror of the {label} archive in the host's apt sources"))
}
