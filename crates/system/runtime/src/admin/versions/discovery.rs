//! Finds the programs below the configuration directory that the configuration names, and the files that Hearth itself reads.
//!
//! Any other file stays local, although an argument names it. It may be a flag that keeps one node out of service.

use hearth_api::ConfigFiles;
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path};

/// The words after which a file is read by Hearth or by an interpreter, without their directory and version.
const READERS: [&str; 12] = [
    "balance",
    "ldirectord",
    "configfile",
    "checkcommand",
    "sh",
    "bash",
    "dash",
    "ksh",
    "perl",
    "php",
    "python",
    "ruby",
];
/// The files that are never distributed as referenced files, because they are distributed separately or are specific to
/// one node.
const EXCLUDED_FILES: [&str; 5] = ["ha.cf", "haresources", "resources.crm", "authkeys", "nodeinfo"];
/// The number of directory levels that are searched.
const MAX_DEPTH: usize = 4;

/// Returns true if `path` is a relative path that stays inside the directory, and names no hidden or excluded file.
pub(crate) fn is_distributable(path: &str) -> bool {
    let is_plain =
        |part: Component<'_>| matches!(part, Component::Normal(name) if !name.as_encoded_bytes().starts_with(b"."));
    let is_canonical =
        !path.is_empty() && !path.ends_with('/') && !path.contains("/.") && !path.contains(char::is_control);
    is_canonical && Path::new(path).components().all(is_plain) && !EXCLUDED_FILES.contains(&path)
}

/// Adds the regular files below `directory`/`prefix`. Links are not followed, because they lead to files of other packages.
fn list_files(directory: &Path, prefix: &str, depth: usize, found: &mut Vec<String>) {
    for entry in std::fs::read_dir(directory.join(prefix)).into_iter().flatten().flatten() {
        let (Ok(name), Ok(kind)) = (entry.file_name().into_string(), entry.file_type()) else { continue };
        let path = format!("{prefix}{name}");
        if is_distributable(&path) && kind.is_file() {
            found.push(path);
        } else if is_distributable(&path) && kind.is_dir() && depth > 1 {
            list_files(directory, &format!("{path}/"), depth - 1, found);
        }
    }
}

/// Returns the words and arguments of a configuration file, without its comment lines. The flag of each is true if a file of that
/// name would be read.
fn words(text: &str) -> impl Iterator<Item = (&str, bool)> {
    text.lines().map(str::trim_start).filter(|line| !line.starts_with('#')).flat_map(|line| {
        let words = line.split(|character: char| character.is_whitespace() || ":=,\"'".contains(character));
        let is_device = words.clone().next().is_some_and(|directive| directive.eq_ignore_ascii_case("stonith"));
        words.filter(|word| !word.is_empty() && !word.starts_with('-')).scan("", move |previous, word| {
            let program = std::mem::replace(previous, word).rsplit('/').next().unwrap_or_default();
            Some((
                word,
                is_device || READERS.contains(&program.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.')),
            ))
        })
    })
}

/// Returns the relative paths of the files that the configuration refers to, either directly or through a `.balance`
/// file.
pub fn find_referenced_files(directory: &Path, files: &ConfigFiles) -> BTreeSet<String> {
    let mut present = Vec::new();
    list_files(directory, "", MAX_DEPTH, &mut present);
    let files_named_by = |words: BTreeSet<(&str, bool)>| -> BTreeSet<String> {
        let is_named = |path: &&String| {
            let absolute = directory.join(path).display().to_string();
            let short = ["resource.d/", "conf/"].iter().find_map(|prefix| path.strip_prefix(prefix)).unwrap_or(path);
            let is_executable =
                || directory.join(path).metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o111 != 0);
            let is_own = || path.ends_with(".balance") || is_executable();
            let names = [absolute.as_str(), short].map(|name| name.strip_suffix(".balance").unwrap_or(name));
            names.into_iter().any(|name| words.contains(&(name, true)) || (words.contains(&(name, false)) && is_own()))
        };
        present.iter().filter(is_named).cloned().collect()
    };

    let mut found = files_named_by(files.texts().into_iter().filter_map(|(_, text)| text).flat_map(words).collect());
    let balancers = found.iter().filter(|path| path.ends_with(".balance"));
    let texts: Vec<String> =
        balancers.filter_map(|path| crate::config::files::read_text(&directory.join(path)).ok()?).collect();
    found.extend(files_named_by(texts.iter().flat_map(|text| words(text)).collect()));
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_named_programs_and_files_that_hearth_reads_are_found() {
        let directory = tempfile::tempdir().unwrap();
        let at = |path: &str| directory.path().join(path);
        let root = directory.path().display();
        for name in ["resource.d", "conf", "checks"] {
            std::fs::create_dir(at(name)).unwrap();
        }
        for path in [
            "resource.d/db",
            "resource.d/old",
            "resource.d/db.bak",
            "checks/up",
            "checks/real",
            "switch.cfg",
            "authkeys",
            "down",
            "test.py",
        ] {
            std::fs::write(at(path), "").unwrap();
            std::fs::set_permissions(
                at(path),
                PermissionsExt::from_mode(if path.contains('/') { 0o755 } else { 0o644 }),
            )
            .unwrap();
        }
        std::fs::write(at("conf/web.balance"), format!("check={root}/checks/real\n")).unwrap();
        std::os::unix::fs::symlink("/bin/true", at("resource.d/mail")).unwrap();

        let ha_cf = Some(format!("stonith apc {root}/switch.cfg\nalert {root}/authkeys\n"));
        let haresources = Some(format!(
            "# a old\na db::x mail balance::web needs::{root}/checks/up needs::test::!::-e::{root}/down \
             needs::/usr/bin/python3.11::-u::{root}/test.py\n"
        ));
        let found =
            find_referenced_files(directory.path(), &ConfigFiles { ha_cf, haresources, ..ConfigFiles::default() });
        assert_eq!(
            Vec::from_iter(found),
            ["checks/real", "checks/up", "conf/web.balance", "resource.d/db", "switch.cfg", "test.py"]
        );
    }

    /// Harm: a version writes outside the configuration directory, or replaces the keys.
    #[test]
    fn a_version_names_no_path_outside_the_directory() {
        for path in
            ["", "/etc/passwd", "../passwd", "a/../authkeys", "./authkeys", "authkeys", "authkeys/", ".x", "a\nb"]
        {
            assert!(!is_distributable(path), "{path:?}");
        }
        assert!(is_distributable("resource.d/db"));
    }
}
