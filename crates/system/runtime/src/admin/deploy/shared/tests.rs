//! Tests of listing and installing shared files. One directory plays the sender first, and then the receiver.

use super::scan::find_differences;
use super::*;
use std::fs;
use std::process::Command;

const KEY: DigestKey = [7; 16];
const FORCED: CopyOptions = CopyOptions { only: None, deletes: true, is_forced: true };

struct Site {
    _directory: tempfile::TempDir,
    base: String,
}

impl Site {
    /// Creates the shared directory `conf`, and runs `script` beside it.
    fn new(script: &str) -> Site {
        let directory = tempfile::tempdir().unwrap();
        let site = Site { base: directory.path().canonicalize().unwrap().display().to_string(), _directory: directory };
        site.shell(&format!("mkdir conf state; {script}"));
        site
    }

    fn shell(&self, script: &str) -> String {
        let output =
            Command::new("sh").args(["-ec", &format!("umask 022; {script}")]).current_dir(&self.base).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn try_list(&self) -> Result<Listing> {
        Scanner::default().list(&[&format!("{}/conf", self.base)], &KEY)
    }

    /// Describes everything in `conf`, including temporary files.
    fn snapshot(&self) -> String {
        self.shell("find conf -printf '%p %y %m %l\\n' | sort; find conf -type f | sort | xargs -r cat")
    }

    /// Reads the files as the sender, makes them those of the receiver with `script`, and returns the copy.
    fn stage(&self, script: &str) -> Vec<StagedFile> {
        let sender = self.try_list().unwrap();
        let contents = BTreeMap::from_iter(sender.keys().map(|path| (path, fs::read(path).unwrap_or_default())));
        self.shell(&format!("rm -r conf; mkdir conf; {script}"));
        let stage = |FileDifference { path, .. }| match sender.get(&path) {
            Some(entry) => (entry.clone(), contents[&path].clone()),
            None => (SharedEntry { path, ..SharedEntry::default() }, Vec::new()),
        };
        find_differences(&sender, &self.try_list().unwrap()).into_iter().map(stage).collect()
    }

    fn receive(
        &self,
        files: &[StagedFile],
        options: CopyOptions,
        test: impl FnOnce() -> Result<()>,
    ) -> Result<Option<String>> {
        let root = format!("{}/conf", self.base);
        receive_files(
            &Path::new(&self.base).join("state"),
            (&mut Scanner::default(), &[&root], &KEY),
            (files, &options),
            test,
        )
    }

    fn recover(&self) {
        recover(&Path::new(&self.base).join("state")).unwrap();
    }
}

const NEW: &str = "cd conf; mkdir -m 750 all on; echo new >all/a; ln -s ../all/a on/a; ln -s all current; ln -s gone broken; \
    echo new >main; chmod 600 main; : >empty";
const OLD: &str = "cd conf; mkdir all extra; echo old >main; echo old >extra/x; ln -s main broken";

#[test]
fn a_copy_reproduces_the_files_and_keeps_the_old_ones() {
    let site = Site::new(NEW);
    let new = site.snapshot();
    let kept = site.receive(&site.stage(OLD), FORCED, || Ok(())).unwrap().unwrap();
    assert_eq!(site.snapshot(), new);
    assert_eq!(
        site.shell(&format!("cd {kept}{}/conf; cat main extra/x; readlink broken", site.base)),
        "old\nold\nmain\n"
    );
    assert_eq!(site.shell("ls state; stat -c %a state/*"), "replaced-files\n700\n");
}

/// Harm: a broken file, or half of a copy, stays on the backup node.
#[test]
fn a_failed_test_or_a_crash_leaves_the_old_files() {
    let site = Site::new(NEW);
    let (files, old) = (site.stage(OLD), site.snapshot());
    let error = site.receive(&files, FORCED, || bail!("a typo")).unwrap_err();
    assert_eq!((error.to_string(), site.snapshot()), ("a typo. The old files are in place".into(), old.clone()));

    let crash = std::panic::AssertUnwindSafe(|| site.receive(&files, FORCED, || panic!("the power fails")));
    assert!(std::panic::catch_unwind(crash).is_err() && site.snapshot() != old);
    site.recover();
    assert_eq!(site.snapshot(), old);
}

#[test]
fn a_stored_journal_is_undone_or_finished_and_a_later_edit_stays() {
    let half_done = "cd conf; mkdir -m 700 changed created doomed; echo old >.hearth-3.old; echo new >replaced; echo old >.hearth-4.old; \
        echo old >waiting; ln waiting .hearth-5.old; echo new >.hearth-5.new; echo new >added; touch -d @1800000000 replaced added; \
        echo edit >edited; echo old >.hearth-7.old";
    let sample = include_str!("../../../../tests/stored/sync-journal-1.json");
    let site = Site::new(half_done);
    fs::write(format!("{}/state/sync-pending", site.base), sample.replace("/etc/site", &format!("{}/conf", site.base)))
        .unwrap();
    site.recover();
    assert_eq!(
        site.shell("cd conf; ls -A ../state .  | xargs; stat -c %a changed; cat deleted replaced waiting edited"),
        ".: changed deleted doomed edited replaced waiting ../state:\n755\nold\nold\nold\nedit\n"
    );

    let site = Site::new(&format!("{half_done}; mv .hearth-5.new waiting"));
    fs::write(
        format!("{}/state/sync-finished", site.base),
        sample.replace("/etc/site", &format!("{}/conf", site.base)),
    )
    .unwrap();
    site.recover();
    assert_eq!(
        site.shell("cd conf; ls -A | xargs; cat replaced"),
        "added changed created edited replaced waiting\nnew\n"
    );
}

/// Harm: whoever may write into a shared directory of the receiver gets root to overwrite any file.
#[test]
fn no_write_leaves_the_named_paths() {
    let site = Site::new("mkdir outside conf/sub; echo secret >outside/x; echo new >conf/sub/x; echo new >conf/file");
    let mut files = site.stage("ln -s ../outside conf/sub; ln -s ../outside/x conf/file");
    let error = site.receive(&files, FORCED, || Ok(())).unwrap_err().to_string();
    assert!(error.contains("sub is a link"), "{error}");

    files.truncate(1);
    site.receive(&files, FORCED, || Ok(())).unwrap();
    for path in ["outside/x", "conf/../outside/x", "conf2"] {
        files[0].0.path = format!("{}/{path}", site.base);
        assert!(site.receive(&files, FORCED, || Ok(())).unwrap_err().to_string().starts_with("no files::"), "{path}");
    }
    assert_eq!(site.shell("cat outside/x conf/file; ls -A outside"), "secret\nnew\nx\n");
}

/// Harm: a private key that only its directory protects becomes readable for everybody.
#[test]
fn the_copy_of_a_linked_file_is_no_more_readable_than_the_original() {
    let site = Site::new("mkdir -m 700 archive; echo key >archive/key2; ln -s ../archive/key2 conf/key");
    site.receive(&site.stage(""), FORCED, || Ok(())).unwrap();
    assert_eq!(site.shell("stat -c '%F %a' conf/key; cat conf/key"), "regular file 600\nkey\n");
}

#[test]
fn a_newer_file_and_one_that_changes_on_its_way_are_not_installed() {
    let site = Site::new("echo sent >conf/x; touch -d @1000 conf/x");
    let mut files = site.stage("echo newer >conf/x");
    assert!(site.receive(&files, CopyOptions::default(), || Ok(())).unwrap_err().to_string().contains("changed there"));
    files[0].1 = b"half".into();
    assert!(site.receive(&files, FORCED, || Ok(())).unwrap_err().to_string().contains("during the copy"));
    assert_eq!(site.shell("cat conf/x"), "newer\n");
}

#[test]
fn each_kind_of_difference_is_described() {
    for (change, expected) in [
        ("touch conf/x; mkfifo conf/pipe; touch conf/.x.swp", ""),
        ("mv conf/x x; ln -s ../x conf/x", ""),
        ("echo b >conf/x", "/conf/x is newer on b"),
        ("echo b >conf/x; touch -d @999 conf/x", "/conf/x is newer on a"),
        ("echo b >conf/x; touch -d @1000 conf/x", "/conf/x has other contents on b than on a"),
        ("rm conf/x; mkdir conf/x", "/conf/x has another type on b than on a"),
        ("ln -s .. conf/up", "/conf/up exists only on b"),
        ("chmod 600 conf/x", "/conf/x has another mode on b than on a"),
        ("mv conf/x conf/y", "/conf/x exists only on a; /conf/y exists only on b"),
    ] {
        let site = Site::new("echo a >conf/x; touch -d @1000 conf/x");
        let before = site.try_list().unwrap();
        site.shell(change);
        let differences = find_differences(&before, &site.try_list().unwrap());
        assert_eq!(scan::summarize_differences(&differences, "a", "b").replace(&site.base, ""), expected, "{change}");
    }
}

#[test]
fn a_digest_depends_on_its_key() {
    let site = Site::new("echo secret >conf/x");
    let root = format!("{}/conf/x", site.base);
    let [first, second] = [[1; 16], [2; 16]].map(|key| Scanner::default().list(&[&root], &key).unwrap()[&root].digest);
    assert_ne!(first, second);
}

#[test]
fn data_is_refused() {
    for (script, limit) in [("truncate -s 65M conf/x", "64 MiB"), ("cd conf; seq 10001 | xargs touch", "10000 files")] {
        assert!(Site::new(script).try_list().unwrap_err().to_string().ends_with(limit), "{script}");
    }
    assert_eq!(Site::new("cd conf; seq 10000 | xargs touch").try_list().unwrap().len(), 10_001);
}
