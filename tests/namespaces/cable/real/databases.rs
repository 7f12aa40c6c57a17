//! Checks that sessions of psql and redis-cli that are blocked in a query are reset when their server loses power.

use crate::clients::{IPV4_RESOURCE, await_connection_list, start_pair};
use crate::testbed::{TIMEOUT, Testbed};
use hearth_lab::wait_until;
use std::process::Stdio;
use std::time::Duration;

const START_POSTGRESQL: &str =
    "install -d -o postgres /run/pg && cd /run/pg && bin=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1) &&
    as='setpriv --reuid postgres --regid postgres --init-groups' &&
    $as $bin/initdb --no-sync -A trust -D data >/dev/null && echo 'host all all all trust' >>data/pg_hba.conf &&
    $as $bin/pg_ctl -D data -l log -w start \
        -o '-h 0.0.0.0 -k /run/pg -c dynamic_shared_memory_type=sysv -c ssl=off' >/dev/null";
const START_REDIS: &str =
    "redis-server --protected-mode no --save '' --dir /run --pidfile /run/redis.pid --daemonize yes";

fn await_output(testbed: &Testbed, script: &str, text: &str) {
    let host = testbed.cluster.lab.host("a").unwrap();
    let has_printed = || host.run(&["sh", "-c", script]).is_ok_and(|output| output.contains(text)).then_some(());
    assert!(
        wait_until(TIMEOUT, Duration::from_millis(50), has_printed).is_some(),
        "`{script}` does not print `{text}`"
    );
}

#[test]
#[ignore = "needs root: ./run test"]
fn blocked_sessions_of_psql_and_redis_cli_end() {
    let (mut testbed, _) = start_pair(IPV4_RESOURCE, "");
    for script in [START_POSTGRESQL, START_REDIS] {
        testbed.cluster.lab.host("a").unwrap().run(&["sh", "-c", script]).unwrap();
    }
    await_output(&testbed, "redis-cli ping", "PONG");

    let psql = ["psql", "-X", "-h", "10.77.0.50", "-U", "postgres", "-c", "select pg_sleep(3600)"];
    let redis = ["redis-cli", "-h", "10.77.0.50", "blpop", "queue", "0"];
    let sessions = [&psql[..], &redis].map(|args| {
        let mut command = testbed.cluster.lab.client().command(args[0]);
        command.args(&args[1..]).env("LC_ALL", "C").stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap()
    });

    await_output(&testbed, "psql -X -h /run/pg -U postgres -c 'select wait_event from pg_stat_activity'", "PgSleep");
    await_output(&testbed, "redis-cli info clients", "blocked_clients:1");
    await_connection_list(&testbed, 2);

    testbed.cluster.lab.power_off("a").unwrap();
    // redis-cli would notice by its own keepalive, but only after 15 s.
    for (mut session, message) in sessions.into_iter().zip(["server closed the connection", "reset by peer"]) {
        if wait_until(TIMEOUT, Duration::from_millis(10), || session.try_wait().unwrap()).is_none() {
            testbed.fail(&format!("a session is still waiting for `{message}`"));
        }
        let errors = String::from_utf8(session.wait_with_output().unwrap().stderr).unwrap();
        assert!(errors.contains(message), "{errors}");
    }
}
