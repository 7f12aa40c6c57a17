//! The confirmation that a node is off: its stored form, and the phrase that users read.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

// These three texts are a stored format.
const ONE_DEVICE_SUFFIX: &str = " reports that it was switched off";
const SEVERAL_DEVICES_SUFFIX: &str = " report that it was switched off";
const DEVICE_SEPARATOR: &str = " and ";

/// The decoded `confirmation` of [`crate::Entry::Fenced`]. It is displayed as a phrase for users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FenceConfirmation {
    /// The names of the fence devices that have switched the node off. There is at least one.
    Devices(Vec<String>),
    /// Any other confirmation, such as an operator's. The text is stored and displayed unchanged.
    Statement(String),
}

impl FenceConfirmation {
    /// Decodes a stored confirmation.
    pub fn decode(stored: &str) -> FenceConfirmation {
        match stored.strip_suffix(ONE_DEVICE_SUFFIX).or_else(|| stored.strip_suffix(SEVERAL_DEVICES_SUFFIX)) {
            Some(names) => FenceConfirmation::Devices(names.split(DEVICE_SEPARATOR).map(String::from).collect()),
            None => FenceConfirmation::Statement(stored.into()),
        }
    }

    /// Returns the stored form.
    pub fn encode(&self) -> String {
        match self {
            FenceConfirmation::Devices(names) => {
                let suffix = if names.len() > 1 { SEVERAL_DEVICES_SUFFIX } else { ONE_DEVICE_SUFFIX };
                format!("{}{suffix}", names.join(DEVICE_SEPARATOR))
            }
            FenceConfirmation::Statement(text) => text.clone(),
        }
    }
}

impl fmt::Display for FenceConfirmation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FenceConfirmation::Devices(names) => {
                let (noun, verb) = if names.len() > 1 { ("devices", "report") } else { ("device", "reports") };
                write!(f, "the fence {noun} {} {verb} that it was switched off", names.join(" and "))
            }
            FenceConfirmation::Statement(text) => f.write_str(text),
        }
    }
}
