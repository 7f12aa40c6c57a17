//! Sessions of psql and redis-cli that are blocked in a query when their server loses power.

use crate::bench::{Bench, PATIENCE};
use crate::clients::{V4, await_list, pair};
use hearth_lab::wait_until;
use std::process::Stdio;
use std::time::Duration;

const POSTGRESQL: &str =
    "install -d -o postgres /run/pg && cd /run/pg && bin=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1) &&
    as='setpriv --reuid postgres --regid postgres --init-groups' &&
    $as $bin/initdb --no-sync -A trust -D data >/dev/null && echo 'host all all all trust' >>data/pg_hba.conf &&
    $as $bin/pg_ctl -D data -l log -w start \
        -o '-h 0.0.0.0 -k /run/pg -c dynamic_shared_memory_type=sysv -c ssl=off' >/dev/null";
const REDIS: &str = "redis-server --protected-mode no --save '' --dir /run --pidfile /run/redis.pid --daemonize yes";

fn await_output(bench: &Bench, script: &str, text: &str) {
    let machine = bench.cluster.lab.machine("a").unwrap();
    let found = || machine.run(&["sh", "-c", script]).is_ok_and(|output| output.contains(text)).then_some(());
    assert!(wait_until(PATIENCE, Duration::from_millis(50), found).is_some(), "`{script}` does not print `{text}`");
}

#[test]
#[ignore = "needs root: ./run test"]
fn blocked_sessions_of_psql_and_redis_cli_end() {
    let (mut bench, _) = pair(V4, "");
    for script in [POSTGRESQL, REDIS] {
        bench.cluster.lab.machine("a").unwrap().run(&["sh", "-c", script]).unwrap();
    }
    await_output(&bench, "redis-cli ping", "PONG");
    let psql = ["psql", "-X", "-h", "10.77.0.50", "-U", "postgres", "-c", "select pg_sleep(3600)"];
    let redis = ["redis-cli", "-h", "10.77.0.50", "blpop", "queue", "0"];
    let sessions = [&psql[..], &redis].map(|words| {
        let mut command = bench.cluster.lab.client().command(words[0]);
        command.args(&words[1..]).env("LC_ALL", "C").stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap()
    });
    await_output(&bench, "psql -X -h /run/pg -U postgres -c 'select wait_event from pg_stat_activity'", "PgSleep");
    await_output(&bench, "redis-cli info clients", "blocked_clients:1");
    await_list(&bench, 2);
    bench.cluster.lab.power_off("a").unwrap();
    // redis-cli would notice by its own keepalive, but only after 15 s.
    for (mut session, message) in sessions.into_iter().zip(["server closed the connection", "reset by peer"]) {
        if wait_until(PATIENCE, Duration::from_millis(10), || session.try_wait().unwrap()).is_none() {
            bench.fail(&format!("a session is still waiting for `{message}`"));
        }
        let errors = String::from_utf8(session.wait_with_output().unwrap().stderr).unwrap();
        assert!(errors.contains(message), "{errors}");
    }
}
