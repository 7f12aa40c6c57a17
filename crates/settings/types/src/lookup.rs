//! Resolves the names that operators write, in files and in commands, to groups and resources.

use crate::Instance;
use alloc::vec::Vec;

/// How closely a name matches an id. An earlier variant is closer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NameMatch {
    /// The name is the id, or the alias of a group.
    Exact,
    /// The id is an instance or a promoted role of the named clone or primitive.
    Instance,
    /// The name differs only in case.
    Case,
    /// The name is one of the words that `::` separates, a systemd unit or OCF agent without its class, or a bare IP address.
    Word,
    /// The name is a part of the id between separators, so that `10.0.0.5` never means 10.0.0.50.
    Part,
}

impl NameMatch {
    /// Returns how closely `name` matches `id`, if it does.
    pub fn of(id: &str, name: &str) -> Option<NameMatch> {
        if id == name {
            Some(NameMatch::Exact)
        } else if Instance::split(id).0 == name {
            Some(NameMatch::Instance)
        } else if id.eq_ignore_ascii_case(name) {
            Some(NameMatch::Case)
        } else if matches_component(id, name) {
            Some(NameMatch::Word)
        } else {
            is_delimited_substring(id, name).then_some(NameMatch::Part)
        }
    }

    /// Returns how closely `name` matches a group, which may have an alias.
    pub fn of_group(id: &str, alias: Option<&str>, name: &str) -> Option<NameMatch> {
        if alias.is_some_and(|alias| alias.eq_ignore_ascii_case(name)) {
            Some(NameMatch::Exact)
        } else {
            NameMatch::of(id, name)
        }
    }
}

/// Returns the best match quality and all items that have it, in their original order. Returns `None` if no item
/// matches.
pub fn closest_matches<T>(items: impl IntoIterator<Item = (T, Option<NameMatch>)>) -> Option<(NameMatch, Vec<T>)> {
    let matching: Vec<(T, NameMatch)> =
        items.into_iter().filter_map(|(item, quality)| Some((item, quality?))).collect();
    let best = matching.iter().map(|(_, quality)| *quality).min()?;
    Some((best, matching.into_iter().filter(|(_, quality)| *quality == best).map(|(item, _)| item).collect()))
}

/// Returns true if `name` is a `::`-separated word of `id`, or the short form of its unit, agent or address.
fn matches_component(id: &str, name: &str) -> bool {
    let agent = id.split("::").next().unwrap_or(id);
    let unit = agent.strip_prefix("systemd:");
    let ocf = agent.strip_prefix("ocf:").and_then(|rest| rest.rsplit(':').next());
    let address = id.strip_prefix("IPaddr::").or(id.strip_prefix("IPaddr2::")).or(id.strip_prefix("IPv6addr::"));
    let address = address.unwrap_or(id).split('/').next().filter(|ip| ip.parse::<core::net::IpAddr>().is_ok());
    let short = [unit, unit.and_then(|unit| unit.strip_suffix(".service")), ocf, address];
    id.split("::").chain(short.into_iter().flatten()).any(|word| word.eq_ignore_ascii_case(name))
}

/// Returns true if `part` occurs in `whole` with a word boundary on both sides.
fn is_delimited_substring(whole: &str, part: &str) -> bool {
    let (whole, part) = (whole.to_ascii_lowercase(), part.to_ascii_lowercase());
    let is_word_char = |c: char| c.is_alphanumeric() || c == '.';
    let is_boundary = |left: Option<char>, right: Option<char>| {
        left.zip(right).is_none_or(|(left, right)| !(is_word_char(left) && is_word_char(right)))
    };

    let is_delimited = |(start, _): (usize, &str)| {
        let (before, after) = (&whole[..start], &whole[start + part.len()..]);
        is_boundary(before.chars().next_back(), part.chars().next())
            && is_boundary(part.chars().next_back(), after.chars().next())
    };

    !part.is_empty() && whole.match_indices(&part).any(is_delimited)
}

#[cfg(test)]
mod tests {
    use super::{NameMatch, closest_matches, is_delimited_substring, matches_component};

    #[test]
    fn short_name_is_preferred_to_substring_match() {
        let ids =
            ["systemd:nginx-exporter", "systemd:nginx.service", "10.0.0.50/24/eth0", "ocf:heartbeat:pgsql::port=1"];
        let find = |name| closest_matches(ids.map(|id| (id, NameMatch::of(id, name))));
        assert_eq!(find("nginx"), Some((NameMatch::Word, [ids[1]].into())));
        assert_eq!(find("10.0.0.50"), Some((NameMatch::Word, [ids[2]].into())));
        assert_eq!(find("pgsql"), Some((NameMatch::Word, [ids[3]].into())));
        assert_eq!(find("systemd"), Some((NameMatch::Part, ids[..2].into())));
        assert_eq!(find("ngin"), None);
    }

    /// Harm: `hearth move 10.0.0.5` moves 10.0.0.50.
    #[test]
    fn substring_matches_only_at_word_boundaries() {
        for (whole, part) in [
            ("10.0.0.50/24/eth0", "10.0.0.50"),
            ("10.0.0.50/24/eth0", "10.0.0.50/24"),
            ("Filesystem::/dev/sdb1::/srv::ext4", "/srv"),
            ("Filesystem::/dev/sdb1::/srv::ext4", "filesystem"),
            ("Filesystem::/dev/sdb1::/srv::ext4", "sdb1"),
            ("Filesystem::/dev/sdb1::/srv::ext4", "/dev/sdb1"),
            ("IPv6addr::fd00::50/64/eth0", "fd00::50"),
            ("web-server", "web"),
        ] {
            assert!(is_delimited_substring(whole, part), "{part} in {whole}");
        }
        for (whole, part) in [
            ("10.0.0.50/24/eth0", "10.0.0.5"),
            ("10.0.0.50/24/eth0", "0.0.50"),
            ("10.0.0.50/24/eth0", "10.0.0"),
            ("IPv6addr::fd00::50/64/eth0", "fd00::5"),
            ("webserver", "web"),
            ("web", ""),
        ] {
            assert!(!is_delimited_substring(whole, part), "{part} in {whole}");
        }
        assert!(matches_component("Filesystem::/dev/sdb1::/srv::ext4", "/srv"));
        assert!(!matches_component("Filesystem::/dev/sdb1::/srv/data::ext4", "/srv"));
    }
}
