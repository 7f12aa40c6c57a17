//! Random numbers from the kernel.

use ring::rand::{SecureRandom, SystemRandom};
use std::fs::File;
use std::io::{self, Read};

/// Returns bytes from the kernel's random number generator.
///
/// # Errors
/// Fails if the kernel provides no random numbers.
pub fn random_bytes<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| io::Error::other("the kernel provides no random numbers"))?;
    Ok(bytes)
}

/// Returns `N` random numbers from /dev/urandom, which does not block early in a boot.
pub(crate) fn random_numbers<const N: usize>() -> io::Result<[u64; N]> {
    let mut numbers = [[0; 8]; N];
    File::open("/dev/urandom")?.read_exact(numbers.as_flattened_mut())?;
    Ok(numbers.map(u64::from_be_bytes))
}

/// Returns a random, non-zero identifier.
pub(crate) fn random_id() -> io::Result<u64> {
    let [number] = random_numbers()?;
    Ok(number.max(1))
}

/// Returns a random id for a version or a key rotation. It has 53 bits, so that every JSON parser represents it exactly.
///
/// # Errors
/// The kernel provides no random numbers.
pub fn random_json_id() -> io::Result<u64> {
    Ok(u64::from_le_bytes(random_bytes()?) >> 11)
}
