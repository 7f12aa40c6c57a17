//! Rounds over a service whose script says that it runs while a file is there, and notes each time that it is asked.

use super::*;
use crate::messages::{Mailbox, News, mailbox};
use hearth_agents::script::Scripts;
use hearth_types::{AgentClass, NodeName, OnStopFail, OpTimeouts, ResourceKind};
use std::path::Path;
use std::process::Command;

/// Longest wait for anything that must happen.
const DEADLINE: Duration = Duration::from_secs(20);

struct Site {
    folder: tempfile::TempDir,
    rounds: Rounds,
    mailbox: Mailbox,
}

impl Site {
    fn new() -> Site {
        let folder = tempfile::tempdir().unwrap();
        let (at, draft) = (folder.path().display(), folder.path().join("draft"));
        let runs = format!("if [ -e {at}/runs ]; then echo running; else echo stopped; fi");
        std::fs::write(&draft, format!("#!/bin/sh\necho asked >>{at}/asked\n{runs}\n")).unwrap();
        // By another process: what this one has open for writing, one that it begins meanwhile has open, too, and the kernel
        // does not run it.
        let make = format!("cd {at} && mkdir resource.d && cp draft resource.d/web && chmod 755 resource.d/web");
        assert!(Command::new("sh").args(["-c", &make]).status().unwrap().success());
        let addresses = Arc::new(AddressAgent::new().unwrap());
        let scripts = Scripts::usual(folder.path(), Path::new("/nowhere"), NodeName::new("a"));
        let agents = Arc::new(Agents::new(scripts, addresses.clone()));
        let (post, mailbox) = mailbox().unwrap();
        Site { rounds: Rounds::start(agents, addresses, post).unwrap(), folder, mailbox }
    }

    fn runs(&self, runs: bool) {
        let file = self.folder.path().join("runs");
        if runs { std::fs::write(file, "").unwrap() } else { std::fs::remove_file(file).unwrap() }
    }

    fn asked(&self) -> usize {
        std::fs::read_to_string(self.folder.path().join("asked")).unwrap_or_default().lines().count()
    }

    /// Lets the rounds go on until something holds.
    async fn until(&mut self, what: &str, mut holds: impl FnMut(&mut Site) -> bool) {
        let wait = async {
            while !holds(self) {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(DEADLINE, wait).await.unwrap_or_else(|_| panic!("waited {DEADLINE:?} for: {what}"));
    }

    /// The core loop is told that the service is not as it was.
    fn is_told(&mut self) -> bool {
        match self.mailbox.take() {
            Some(News::Input(input)) => {
                matches!(*input, Input::ProcessEnded { resource } if resource.as_str() == "web")
            }
            _ => false,
        }
    }
}

fn order(id: u64, action: OpAction) -> OpRequest {
    let resource = ResourceSpec {
        id: "web".into(),
        class: AgentClass::Heartbeat,
        agent: "web".into(),
        args: Vec::new(),
        kind: ResourceKind::Script,
        owns: BTreeSet::new(),
        timeouts: OpTimeouts::default(),
        monitor: Some(Duration::from_millis(20)),
        on_stop_fail: OnStopFail::Block,
        wire_check: true,
    };
    let timeout = Duration::from_secs(10);
    OpRequest {
        id: OpId(id),
        action,
        resource: Arc::new(resource),
        timeout,
        lifetime: None,
        not_after: None,
        options: Default::default(),
    }
}

fn run(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(test);
}

/// Harm: a service dies, and nobody hears of it; or hundreds that run wake the core loop each time they are asked.
#[test]
fn only_what_is_new_is_told_and_it_is_not_asked_twice() {
    run(async {
        let mut site = Site::new();
        site.runs(true);
        assert!(site.rounds.begin(&order(1, OpAction::Start), &OpOutcome::Ok));
        site.until("it is asked again and again", |site| {
            assert!(!site.is_told(), "it runs as before");
            site.asked() >= 3
        })
        .await;
        site.runs(false);
        site.until("its end is told", Site::is_told).await;
        let asked = site.asked();
        // The monitor that follows is answered by what was just found.
        let monitor = order(2, OpAction::Monitor);
        let found = site.rounds.end(&monitor.resource.id).settled(&monitor).await;
        assert_eq!(found.map(|found| (found.id, found.outcome)), Some((OpId(2), OpOutcome::NotRunning)));
        assert_eq!(site.asked(), asked);
        assert!(site.rounds.all().due.is_empty(), "nothing is asked any more");
    });
}

/// Harm: somebody starts by hand what this node has stopped, and it runs on two machines (R-TAKE-4).
#[test]
fn what_was_stopped_and_runs_again_is_told() {
    run(async {
        let mut site = Site::new();
        assert!(site.rounds.begin(&order(1, OpAction::Stop), &OpOutcome::Ok));
        site.until("it is asked", |site| site.asked() > 0).await;
        assert!(!site.is_told());
        site.runs(true);
        site.until("its start is told", Site::is_told).await;
    });
}

/// What failed is the controller's to look after.
#[test]
fn an_operation_that_failed_begins_no_round() {
    run(async {
        let site = Site::new();
        let failed = OpOutcome::Failed { code: Some(1), message: String::new() };
        for action in [OpAction::Start, OpAction::Stop, OpAction::Monitor] {
            assert!(!site.rounds.begin(&order(1, action), &failed));
        }
        assert!(site.rounds.all().due.is_empty());
    });
}
