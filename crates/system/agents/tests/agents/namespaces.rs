//! Runs a test again in a child process with private namespaces.

use std::any::type_name;
use std::future::Future;
use std::pin::Pin;
use std::process::{Command, Stdio};

/// The child's exit code if the test passed. It is not 0, because the harness also exits with 0 if it finds no test of
/// that name.
const EXIT_PASSED: i32 = 77;

/// Runs `setup` and then the test's `body` in the child. `namespaces` are the arguments for `unshare`.
pub fn run_in_namespaces<T, F: Future<Output = ()>>(namespaces: &[&str], setup: impl FnOnce() -> T, body: F) {
    // The name of an async block's type includes the enclosing function: PROGRAM::MODULE::TEST::{{closure}}.
    let test = type_name::<F>().split("::{").next().and_then(|path| path.split_once("::"));
    let (_, test) = test.expect("a test in a module");
    let body = Box::pin(async {
        let guard = setup();
        body.await;
        drop(guard);
    });
    run_or_reexec(test, namespaces, body);
}

fn run_or_reexec(test: &str, namespaces: &[&str], body: Pin<Box<dyn Future<Output = ()> + '_>>) {
    if std::env::var_os("HEARTH_APART").is_some() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        runtime.expect("a runtime").block_on(body);
        std::process::exit(EXIT_PASSED);
    }

    let child = Command::new("unshare")
        .args(namespaces)
        .arg(std::env::current_exe().expect("this program"))
        .args(["--exact", test, "--nocapture", "--include-ignored"])
        .env("HEARTH_APART", "1")
        .stdin(Stdio::null())
        .status();
    assert_eq!(child.expect("unshare").code(), Some(EXIT_PASSED), "{test} failed in its private namespaces");
}
