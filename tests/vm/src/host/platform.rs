//! The architectures and Debian kernels that guests can run.

use anyhow::Context;

/// A processor architecture.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arch {
    /// x86-64, which is also the architecture of the host.
    Amd64,
    /// 64-bit ARM, which is always emulated in software.
    Arm64,
}

impl Arch {
    /// Returns Debian's name for the architecture.
    pub fn name(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }

    /// Returns the QEMU program and the Debian package that contains it.
    pub fn emulator(self) -> (&'static str, &'static str) {
        match self {
            Self::Amd64 => ("qemu-system-x86_64", "qemu-system-x86"),
            Self::Arm64 => ("qemu-system-aarch64", "qemu-system-arm"),
        }
    }
}

/// An architecture with a kernel series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Platform {
    /// The name on the command line and of the cache directory.
    pub name: &'static str,
    /// The architecture of the guest.
    pub arch: Arch,
    /// The package that depends on the newest kernel of the series.
    pub metapackage: &'static str,
    /// The Debian suites to download from; `None` uses the host's package lists.
    pub suites: Option<&'static [&'static str]>,
}

const BOOKWORM_SUITES: Option<&[&str]> = Some(&["bookworm", "bookworm-security"]);

impl Platform {
    /// The standard kernel of the host's Debian release.
    pub const DEFAULT: Self =
        Self { name: "default", arch: Arch::Amd64, metapackage: "linux-image-amd64", suites: None };

    /// Debian 12 on arm64.
    pub const ARM64: Self =
        Self { name: "arm64", arch: Arch::Arm64, metapackage: "linux-image-arm64", suites: BOOKWORM_SUITES };

    /// The kernel series under test, which differ in their nftables features: 5.10 has neither table owners nor the
    /// egress hook, 6.1 has both, and 6.12 also has persistent tables. All of them use the fallback implementation of
    /// the address gate.
    pub const KERNEL_SERIES: [Self; 3] = [
        Self { name: "5.10", suites: Some(&["bullseye"]), ..Self::DEFAULT },
        Self { name: "6.1", suites: BOOKWORM_SUITES, ..Self::DEFAULT },
        Self { name: "6.12", metapackage: "linux-image-6.12-amd64", suites: BOOKWORM_SUITES, ..Self::DEFAULT },
    ];

    /// Returns the amd64 platform with a kernel series such as `5.10`.
    ///
    /// # Errors
    /// When the series is not one of [`Self::KERNEL_SERIES`].
    pub fn with_kernel(series: &str) -> anyhow::Result<Self> {
        let known = Self::KERNEL_SERIES.map(|platform| platform.name).join(", ");
        let found = Self::KERNEL_SERIES.into_iter().find(|platform| platform.name == series);
        found.with_context(|| format!("unknown kernel `{series}`; choose one of {known}"))
    }
}
