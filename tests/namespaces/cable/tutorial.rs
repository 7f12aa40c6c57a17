//! Runs docs/how-to/by-hand.md on two real daemons, and compares the output that the tutorial and the README
//! show.
//!
//! The configuration files and commands come from the page. The lab replaces the package, systemd and the copying of
//! files. `UPDATE_GOLDEN=1` writes the current output into both pages.

use crate::slots::TestSlot;
use crate::testbed::{host_disk_root, programs};
use hearth_lab::{Cluster, ConfigFiles, wait_until};
use std::time::Duration;

const CHECKED_PAGES: [&str; 2] = ["docs/how-to/by-hand.md", "README.md"];
const NODES: [&str; 2] = ["web1", "web2"];
/// The tutorial uses the default timers, which are longer than those of the other tests.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The configuration directory on a real node, and in the lab.
const CONFIG_DIRECTORIES: (&str, &str) = ("/etc/ha.d", "/mnt/ha.d");
/// Words that change with the date, or with the length of a duration.
const VARYING_WORDS: &str = "Mon Tue Wed Thu Fri Sat Sun Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec us ms s";

fn page_path(page: &str) -> String {
    format!("{}/{page}", env!("CARGO_MANIFEST_DIR"))
}

/// Returns the contents of the fenced code blocks of one language.
fn code_blocks<'a>(text: &'a str, language: &str) -> Vec<&'a str> {
    let fenced = text.split("```").skip(1).step_by(2);
    fenced.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n')).collect()
}

/// Returns the part of a step that the README shows. The availability of a cluster that is seconds old means nothing.
fn readme_excerpt(step: &str) -> &str {
    step.split_once("\nAvailability").map_or(step, |(excerpt, _)| excerpt)
}

/// Returns the lines of an output without the parts that differ between runs.
fn normalise_output(output: &str) -> Vec<String> {
    let is_stable = |word: &&str| {
        let is_number = word.trim_start_matches(['+', '(']).starts_with(|first: char| first.is_ascii_digit());
        let is_varying = VARYING_WORDS.split(' ').any(|varying| varying == word.trim_end_matches([')', '.', ':']));
        word.starts_with("10.77.") || !(is_number || is_varying)
    };

    let stable = |line: &str| line.split_whitespace().filter(is_stable).collect::<Vec<_>>().join(" ");
    let without_commits = output.lines().map(|line| line.split_once(", commit ").map_or(line, |(before, _)| before));
    without_commits.map(stable).collect()
}

struct Tutorial {
    cluster: Cluster,
    /// The `console` blocks that have not been run yet. Each has one line `HOST# COMMAND`, followed by its output.
    remaining_steps: std::vec::IntoIter<String>,
}

impl Tutorial {
    /// Runs a shell script on a node or on the client, and returns its stdout and stderr.
    fn run_shell(&self, host: &str, script: &str) -> String {
        let lab = &self.cluster.lab;
        let namespaces = if host == "client" { lab.client() } else { lab.host(host).unwrap() };
        let script = script
            .replace("hearth check", "hearth check -d /etc/ha.d")
            .replace(CONFIG_DIRECTORIES.0, CONFIG_DIRECTORIES.1);
        let search_path = format!("{}:/usr/bin:/usr/sbin:/bin:/sbin", programs().hearth.parent().unwrap().display());

        let mut command = namespaces.command("sh");
        command.env_clear().env("PATH", search_path).env("TZ", "UTC").args(["-ec", &format!("exec 2>&1\n{script}")]);
        String::from_utf8_lossy(&command.output().unwrap().stdout).replace(CONFIG_DIRECTORIES.1, CONFIG_DIRECTORIES.0)
    }

    /// Runs the next `console` block, which must begin with `prompt`, and compares or updates its output.
    #[track_caller]
    fn run_step(&mut self, prompt: &str) {
        let block = self.remaining_steps.next().expect("the tutorial has fewer steps than this test");
        let (line, shown) = block.split_once('\n').unwrap();
        assert!(line.starts_with(prompt), "the next step of the tutorial is `{line}`, not `{prompt}`");

        let (host, command) = line.split_once("# ").unwrap();
        let output = self.run_shell(host, command);
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            let (old, new) = (block.as_str(), &format!("{line}\n{output}"));
            let replacements = [(old, new.as_str()), (readme_excerpt(old), readme_excerpt(new))];
            for (page, (old, new)) in CHECKED_PAGES.map(page_path).into_iter().zip(replacements) {
                let text = std::fs::read_to_string(&page).unwrap();
                std::fs::write(page, text.replacen(&format!("{old}```"), &format!("{new}```"), 1)).unwrap();
            }
        } else {
            assert!(
                normalise_output(&output) == normalise_output(shown),
                "docs/how-to/by-hand.md is out of date; UPDATE_GOLDEN=1 rewrites it.\nIt shows:\n{block}\nThe output is:\n{output}"
            );
        }
    }

    /// Waits until `owner` serves the client, and all `online` nodes report that.
    fn await_owner(&self, owner: &str, online: &[&str]) {
        for node in online {
            let settled = self.cluster.wait_for_status(node, TIMEOUT, &format!("{owner} runs the group"), |status| {
                let is_ready = |name: &str| status.nodes.iter().any(|view| view.name == name && view.state == "active");
                let membership_matches =
                    status.nodes.iter().all(|view| view.online == online.contains(&view.name.as_str()));
                let all_ready = online.iter().all(|name| is_ready(name));
                let mut links = status.nodes.iter().filter(|view| view.online).flat_map(|view| &view.links);
                let links_up = links.all(|link| link.state == "up");
                let is_healthy = online.len() == 1 || status.health == "ok";
                let runs_on_owner =
                    status.groups.iter().any(|group| group.state == "started" && group.node.as_deref() == Some(owner));

                membership_matches && all_ready && links_up && is_healthy && runs_on_owner
            });
            settled.unwrap();
        }

        let is_served = || self.run_shell("client", "curl -s -m 1 http://10.77.0.50/").contains(owner).then_some(());
        wait_until(TIMEOUT, Duration::from_millis(100), is_served).expect("the client gets the owner's page");
    }
}

/// Harm: a new user follows the tutorial, and the commands fail or print something else.
#[test]
#[ignore = "needs root: ./run test"]
fn tutorial_output_matches_real_daemons() {
    let _slot = TestSlot::acquire();
    let [text, readme] = CHECKED_PAGES.map(|page| std::fs::read_to_string(page_path(page)).unwrap());
    let steps = code_blocks(&text, "console");
    let is_excerpt = |block: &&str| steps.iter().any(|step| readme_excerpt(step) == *block);
    assert!(code_blocks(&readme, "console").iter().all(is_excerpt), "README.md shows other output");

    let mut cluster = Cluster::new(&programs(), &host_disk_root(), &NODES, &ConfigFiles::default()).unwrap();
    cluster.set_env("TZ", "UTC".into());
    let remaining_steps = steps.into_iter().map(str::to_owned).collect::<Vec<_>>().into_iter();
    let mut tutorial = Tutorial { cluster, remaining_steps };
    for script in code_blocks(&text, "sh").into_iter().filter(|script| script.starts_with("cat > /etc/ha.d/")) {
        for node in NODES {
            assert_eq!(tutorial.run_shell(node, script), "", "{script}");
        }
    }
    let report = tutorial.run_shell("web1", "hearth check");
    assert!(report.starts_with("The configuration in /etc/ha.d is valid."), "{report}");

    for node in NODES {
        tutorial.cluster.start(node).unwrap();
    }
    tutorial.await_owner("web1", &NODES);
    let commit = tutorial.cluster.status("web1").unwrap().commit;
    assert_eq!(commit.unwrap_or_default(), env!("HEARTH_BUILD_COMMIT"));
    tutorial.run_step("web1# hearth list");

    tutorial.cluster.lab.power_off("web1").unwrap();
    tutorial.await_owner("web2", &["web2"]);
    tutorial.run_step("client# curl");
    tutorial.run_step("web2# hearth status");

    tutorial.cluster.lab.power_on("web1").unwrap();
    tutorial.cluster.start("web1").unwrap();
    tutorial.await_owner("web2", &NODES);
    tutorial.run_step("web2# hearth move --back");
    tutorial.await_owner("web1", &NODES);
    assert_eq!(tutorial.remaining_steps.next(), None, "this step of the tutorial is not tested");
}
