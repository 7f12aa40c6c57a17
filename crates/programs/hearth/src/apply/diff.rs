//! The difference between two sets of files, as a unified diff in which passwords are masked.

use hearth_api::{ConfigFiles, ReferencedFile};
use hearth_config::spans::star_out_secrets;
use hearth_config::{FileKind, mask_script, mask_secrets};
use hearth_runtime::decode_contents;
use similar::{ChangeTag, TextDiff};
use std::fmt::Write as _;
use std::time::Duration;

/// The number of unchanged lines that are shown around each change.
const CONTEXT_LINES: usize = 1;
/// The time limit for computing a minimal diff. Once it has passed, the diff is completed with larger hunks than
/// necessary.
const DIFF_TIMEOUT: Duration = Duration::from_secs(2);
/// The kinds of the files, in the order of [`ConfigFiles::texts`].
const FILE_KINDS: [FileKind; 3] = [FileKind::HaCf, FileKind::Haresources, FileKind::Crm];

/// Returns the diff of all files. `labels` describe the old and the new side.
pub(super) fn unified_diff(old: &ConfigFiles, new: &ConfigFiles, labels: (&str, &str)) -> String {
    let mut text = String::new();
    for (kind, ((name, old), (_, new))) in FILE_KINDS.into_iter().zip(old.texts().into_iter().zip(new.texts())) {
        if old != new {
            let absent = |side: Option<&str>| if side.is_none() { ": no such file" } else { "" };
            let _ =
                writeln!(text, "--- {name} ({}{})\n+++ {name} ({}{})", labels.0, absent(old), labels.1, absent(new));
            let mask =
                |text: &str| if kind == FileKind::Crm { star_out_secrets(text) } else { mask_secrets(kind, text) };
            text.push_str(&render_hunks(old.unwrap_or_default(), new.unwrap_or_default(), mask));
        }
    }
    text
}

/// Returns the diff of the referenced files that both sides have. Only that of a script has hunks, because any word of another
/// file may be a password.
pub(super) fn script_diffs(old: &ConfigFiles, new: &ConfigFiles, labels: (&str, &str)) -> String {
    let script =
        |file: &ReferencedFile| String::from_utf8(decode_contents(file).filter(|_| file.mode & 0o111 != 0)?).ok();
    let mut text = String::new();
    for (path, new) in &new.referenced {
        let Some(old) = old.referenced.get(path).filter(|old| old.hex != new.hex) else { continue };
        let _ = writeln!(text, "--- {path} ({})\n+++ {path} ({})", labels.0, labels.1);
        text.extend(script(old).zip(script(new)).map(|(old, new)| render_hunks(&old, &new, mask_script)));
    }
    text
}

/// Returns the hunks of one file. The unmasked lines are compared, so that a changed password appears as a change, but
/// the masked lines are printed.
fn render_hunks(old: &str, new: &str, mask: impl Fn(&str) -> String) -> String {
    let masked_text = [old, new].map(mask);
    let [old_masked, new_masked] = [(old, &masked_text[0]), (new, &masked_text[1])]
        .map(|(text, masked_text)| split_masked_lines(text, masked_text));
    let [old_lines, new_lines] = [old, new].map(|text| text.split_inclusive('\n').collect::<Vec<_>>());
    let diff = TextDiff::configure().timeout(DIFF_TIMEOUT).diff_slices(&old_lines, &new_lines);

    let mut text = String::new();
    for hunk in diff.unified_diff().context_radius(CONTEXT_LINES).iter_hunks() {
        let _ = writeln!(text, "{}", hunk.header());
        for change in hunk.iter_changes() {
            let (sign, line) = match change.tag() {
                ChangeTag::Delete => ('-', change.old_index().map(|index| old_masked[index])),
                ChangeTag::Insert => ('+', change.new_index().map(|index| new_masked[index])),
                ChangeTag::Equal => (' ', change.new_index().map(|index| new_masked[index])),
            };
            let _ = writeln!(text, "{sign}{}", line.unwrap_or_default().trim_end_matches('\n').replace('\t', " "));
        }
    }
    text
}

/// Splits `masked_text` at the offsets where `text` has line ends. Both have the same length, but a masked value may
/// span lines.
fn split_masked_lines<'a>(text: &str, mut masked_text: &'a str) -> Vec<&'a str> {
    let next_line = |line: &str| {
        let (head, tail) = masked_text.split_at_checked(line.len()).unwrap_or(("***", ""));
        masked_text = tail;
        head
    };
    text.split_inclusive('\n').map(next_line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Guards against printing a password, and against a password change going unnoticed.
    #[test]
    fn a_changed_password_shows_as_a_masked_line() {
        let files = |password: &str| ConfigFiles {
            ha_cf: Some(format!("node a b\nstonith_host * fence_ipmilan ip=10.0.0.9 password={password}\n")),
            ..ConfigFiles::default()
        };
        let text = unified_diff(&files("hunter2"), &files("hunter3"), ("running", "new"));
        assert!(!text.contains("hunter"), "{text}");
        assert_eq!(text.lines().filter(|line| line.contains("password=***")).count(), 2, "{text}");
    }

    #[test]
    fn only_secrets_are_masked_in_crm_syntax() {
        let crm = "primitive ip IPaddr2 params ip=10.0.0.1 nic=eth0\nprimitive db mysql params test_passwd=\"hunter 2\" \\\n\
                   port=3306 # password=hunter3\nprimitive f stonith:fence_x params cookie=hunter4\n";
        let new = ConfigFiles { crm: Some(crm.into()), ..ConfigFiles::default() };
        let text = unified_diff(&ConfigFiles::default(), &new, ("running", "new"));
        assert!(text.contains("nic=eth0") && text.contains("test_passwd=***") && text.contains("port=3306"), "{text}");
        assert!(!text.contains("hunter"), "{text}");
    }

    #[test]
    fn an_added_or_removed_file_is_labelled() {
        let old = ConfigFiles { haresources: Some("a 10.0.0.1".into()), ..ConfigFiles::default() };
        let new = ConfigFiles { crm: Some("primitive p Dummy\n".into()), ..ConfigFiles::default() };
        let text = unified_diff(&old, &new, ("running", "new"));
        assert!(text.contains("+++ haresources (new: no such file)") && text.contains("\n-a 10.0.0.1\n"), "{text}");
        assert!(
            text.contains("--- resources.crm (running: no such file)") && text.ends_with("+primitive p Dummy\n"),
            "{text}"
        );
    }
}
