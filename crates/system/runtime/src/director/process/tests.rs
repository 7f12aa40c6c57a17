//! Tests of a director process that has no role, and therefore leaves the kernel's table alone.

use super::*;
use std::fs;
use std::path::Path;

/// Returns a file with one virtual server, whose real server is never checked over the network.
fn file_text(port: u16) -> String {
    format!("autoreload=yes\nvirtual=192.0.2.50:{port}\n real=192.0.2.11:{port} gate\n checktype=on\n")
}

/// Creates a director that has loaded `conf/web.cf` in `root`. Its state directory does not exist.
async fn start_director(root: &Path) -> DirectorProcess {
    fs::create_dir(root.join("conf")).unwrap();
    fs::write(root.join("conf/web.cf"), file_text(80)).unwrap();

    let directories = Directories { config: root.into(), state: root.join("state"), run: root.join("run") };
    let run_files = RunFiles::new(&directories.run, "web.cf");
    let channels = (mpsc::unbounded_channel().0, mpsc::unbounded_channel().0);
    let prober = HostProber::new(mpsc::unbounded_channel().0);
    let reporter = EventReporter::new("web.cf", Default::default(), Default::default());
    let mut process = DirectorProcess::new(directories, "web.cf", run_files, None, channels, prober, reporter);
    process.reload().await.unwrap();
    process
}

/// Harm: after a tool has deleted and rewritten the file, `autoreload` ignores all further edits.
#[tokio::test]
async fn autoreload_survives_a_briefly_missing_file() {
    let root = tempfile::tempdir().unwrap();
    let (mut process, file) = (start_director(root.path()).await, root.path().join("conf/web.cf"));

    fs::remove_file(&file).unwrap();
    process.reload_if_modified().await;
    fs::write(&file, file_text(81)).unwrap();
    process.reload_if_modified().await;
    assert_eq!(process.director.servers()[0].service.port(), 81);
}

/// Harm: a drain that was reported as failed takes effect with the next change of any weight.
#[tokio::test]
async fn a_weight_that_cannot_be_saved_never_takes_effect() {
    let root = tempfile::tempdir().unwrap();
    let mut process = start_director(root.path()).await;

    let (reply_tx, reply_rx) = tokio::sync::oneshot::channel();
    let drain = hearth_api::BalanceRequest::Weight { server: "192.0.2.11".into(), weight: Some(0) };
    process.handle_request(drain, reply_tx).await;
    let hearth_api::BalanceReply::Refused { reason } = reply_rx.await.unwrap() else { panic!("it was saved") };
    assert!(reason.contains("cannot be written: No such file"), "{reason}");

    process.apply_weights();
    assert_eq!(process.director.weight_override(&process.director.servers()[0].servers[0]), None);
}

/// Harm: the virtual servers do not start after a power failure, because they include the name server.
#[tokio::test]
async fn a_real_server_whose_name_does_not_resolve_keeps_its_last_known_address() {
    let root = tempfile::tempdir().unwrap();
    let mut process = start_director(root.path()).await;
    // The label is too long for a DNS query.
    let name = "x".repeat(70);
    fs::write(root.path().join("conf/web.cf"), file_text(80).replace("192.0.2.11", &name)).unwrap();
    assert!(process.reload().await.is_err());

    process.resolver_task.take().unwrap().abort();
    fs::create_dir(root.path().join("state")).unwrap();
    fs::write(root.path().join("state/host-addresses-web.cf"), format!(r#"{{"{name}":["192.0.2.12"]}}"#)).unwrap();
    process.reload().await.unwrap();
    assert_eq!(process.director.servers()[0].servers[0].address.to_string(), "192.0.2.12:80");
}
