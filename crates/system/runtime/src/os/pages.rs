//! Releases the pages of the executable and its libraries that were needed only at startup, and would otherwise stay
//! resident.

use std::ops::Range;

/// Releases all unmodified file-backed pages. The kernel reads a page from its file again if it is needed.
pub(crate) fn release_clean_pages() {
    let smaps = std::fs::read_to_string("/proc/self/smaps").unwrap_or_default();
    clean_mappings(&smaps).into_iter().for_each(crate::os::sys::release_pages);
}

/// Returns the address ranges of the read-only file mappings in `smaps` that no relocation has modified.
fn clean_mappings(smaps: &str) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut mapping = None;
    for line in smaps.lines() {
        let mut fields = line.split_whitespace();
        let (first, second) = (fields.next().unwrap_or_default(), fields.next().unwrap_or_default());
        if let Some((from, to)) = first.split_once('-') {
            let parse_hex = |text| usize::from_str_radix(text, 16).ok();
            let is_read_only_file = line.contains(" /") && matches!(second, "r--p" | "r-xp");
            mapping = parse_hex(from).zip(parse_hex(to)).filter(|_| is_read_only_file).map(|(from, to)| from..to);
        } else if first == "Anonymous:" {
            found.extend(mapping.take().filter(|_| second == "0"));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: relocated pages are discarded, and the daemon crashes at its next call.
    #[test]
    fn only_unmodified_file_mappings_are_released() {
        let smaps = "\
55d0c0000000-55d0c0002000 r--p 00000000 fe:00 12 /usr/sbin/hearthd
Rss: 8 kB
Anonymous: 0 kB
55d0c0002000-55d0c0005000 r-xp 00002000 fe:00 12 /usr/sbin/hearthd
Anonymous: 0 kB
55d0c0005000-55d0c0006000 r--p 00005000 fe:00 12 /usr/sbin/hearthd
Anonymous: 4 kB
55d0c0006000-55d0c0007000 rw-p 00006000 fe:00 12 /usr/sbin/hearthd
Anonymous: 0 kB
7ffc00000000-7ffc00002000 r-xp 00000000 00:00 0 [vdso]
Anonymous: 0 kB
";
        assert_eq!(clean_mappings(smaps), [0x55d0c0000000..0x55d0c0002000, 0x55d0c0002000..0x55d0c0005000]);
    }
}
