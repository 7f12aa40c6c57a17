//! `hearth setup` writes only the heartbeat paths and the tests that it has seen working.

use crate::testbed::{ECHO_PORT, Testbed, programs};
use hearth_lab::ConfigFiles;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

fn write_program(path: &Path, script: &str) {
    std::fs::write(path, format!("#!/bin/sh\n{script}\n")).unwrap();
    std::fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
}

/// Runs `hearth setup` without confirming it, so that it prints the files and writes nothing. Returns all its output.
///
/// The replacement for `ssh` enters the namespaces of a host, where programs in the host's directory come first. Its login
/// shell prints a banner, and understands only quotes, as `xargs` does.
fn propose_setup(testbed: &Testbed, options: &[&str]) -> String {
    let (lab, hearth) = (&testbed.cluster.lab, programs().hearth);
    let [a, b] = ["a", "b"].map(|name| lab.host(name).unwrap().pid());
    let ssh = format!(
        "shift $(($# - 2))\ncase $1 in a) pid={a} ;; *) pid={b} ;; esac\necho \"${{2#exec }}\" >$0.$1\n\
         printf 'running yes\\n{{ Welcome'\n\
         PATH=/mnt:{}:$PATH exec xargs -a $0.$1 nsenter -t $pid -n -m -u -i -p",
        hearth.parent().unwrap().display()
    );
    write_program(&lab.root_dir().join("ssh"), &ssh);
    for name in ["a", "b"] {
        // The hosts have no name server.
        write_program(&lab.host_dir(name).join("getent"), "");
    }

    let mut command = Command::new(hearth);
    command.args(["setup", "a", "b", "--address", "10.77.0.50", "--replace"]).args(options);
    let output = command.env("HEARTH_SSH", lab.root_dir().join("ssh")).stdin(Stdio::null()).output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

fn run_on(testbed: &Testbed, name: &str, script: &str) {
    testbed.cluster.lab.host(name).unwrap().run(&["sh", "-ec", script]).unwrap();
}

/// Harm: a path is down from the first day. Or the nodes never receive each other's heartbeats, and both run the service.
#[test]
#[ignore = "needs root: ./run test"]
fn setup_writes_only_paths_on_which_the_nodes_reach_each_other() {
    let testbed = Testbed::new_pair(ConfigFiles::default(), ECHO_PORT);
    let rules = "table bridge cloud { chain pass { type filter hook forward priority 0; \
                 iifname \"m0n0\" ether type ip meta pkttype broadcast drop; }; }";
    testbed.cluster.lab.switch().run(&["nft", rules]).unwrap();
    for (name, number) in [("a", 1), ("b", 2)] {
        let script = format!(
            "for name in virbr0 vpn0 br1; do ip link add $name up type bridge; done
            ip address add 192.168.122.1/24 dev virbr0; ip address add 10.8.0.{number}/24 dev vpn0
            ip address flush dev eth1; ip link set eth1 master br1
            ip address add 10.5.0.{number}/24 dev br1; ip address add 10.6.0.{number}/24 dev br1"
        );
        run_on(&testbed, name, &script);
    }

    let text = propose_setup(&testbed, &[]);
    let paths: Vec<&str> = text.lines().map(str::trim).filter(|line| line.get(1..6) == Some("cast ")).collect();
    assert_eq!(paths, ["ucast eth0 10.77.0.10", "ucast eth0 10.77.0.11", "bcast br1"], "{text}");
    assert!(text.contains("test packets on vpn0 did not arrive") && !text.contains("virbr0"), "{text}");
}

/// Harm: a firewall lets ping through but no heartbeats, and both nodes of the new cluster run the service.
#[test]
#[ignore = "needs root: ./run test"]
fn setup_refuses_nodes_whose_heartbeats_are_filtered() {
    let testbed = Testbed::new_pair(ConfigFiles::default(), ECHO_PORT);
    let rules = "table ip wall { chain input { type filter hook input priority 0; udp dport 694 drop; }; }";
    testbed.cluster.lab.host("b").unwrap().run(&["nft", rules]).unwrap();
    let text = propose_setup(&testbed, &[]);
    assert!(text.starts_with("hearth: a and b do not reach each other") && text.contains("port 694"), "{text}");
}

/// Harm: a readiness test that can never pass makes a working backup node look broken, and prevents every drain.
#[test]
#[ignore = "needs root: ./run test"]
fn setup_writes_only_readiness_tests_that_have_passed() {
    let testbed = Testbed::new_pair(ConfigFiles::default(), ECHO_PORT);
    let lab = &testbed.cluster.lab;
    for (name, nginx) in [("a", "true"), ("b", "echo no certificate; false")] {
        write_program(&lab.host_dir(name).join("haproxy"), "[ \"$*\" = '-c -f /srv/lb.cfg -f /srv/lb.d' ]");
        write_program(&lab.host_dir(name).join("nginx"), nginx);
        write_program(&lab.host_dir(name).join("apachectl"), "echo bad module; false");
    }
    skip_file_checks(&testbed);
    // Only `b` is running the server.
    let server = "mkdir /run/bin; cp /bin/sh /run/bin/haproxy; mkfifo /run/started
        /run/bin/haproxy -c ': >/run/started; kill -STOP $$' -Ws -f /srv/lb.cfg -p /run/lb.pid -f /srv/lb.d >/dev/null 2>&1 &
        cat /run/started";
    run_on(&testbed, "b", server);

    let text = propose_setup(&testbed, &["--service=haproxy", "--service=nginx", "--service=apache2"]);
    let tests: Vec<&str> = text.split_whitespace().filter(|word| word.starts_with("ready::")).collect();
    assert_eq!(tests, ["ready::haproxy::-c::-f::/srv/lb.cfg::-f::/srv/lb.d", "ready::nginx::-t"], "{text}");
    assert!(text.contains("`nginx -t` has failed on b: no certificate"), "{text}");
    assert!(text.contains("apache2 gets no readiness test"), "{text}");
}

/// Harm: the web server listens only on the node's own address, so the check of the virtual IP keeps it down everywhere.
#[test]
#[ignore = "needs root: ./run test"]
fn setup_checks_a_page_only_if_the_virtual_ip_would_serve_it() {
    for (address, has_check) in [("10.77.0.10:80", false), ("0.0.0.0:80", true)] {
        let testbed = Testbed::new_pair(ConfigFiles::default(), ECHO_PORT);
        let lab = &testbed.cluster.lab;
        let listener = lab.host("a").unwrap().in_network(|| Ok(std::net::TcpListener::bind(address)?)).unwrap();
        skip_file_checks(&testbed);
        let server = std::thread::spawn(move || {
            let (mut connection, _) = listener.accept().unwrap();
            std::io::Write::write_all(&mut connection, b"HTTP/1.0 200 OK\r\n").unwrap();
            (listener, connection)
        });
        let text = propose_setup(&testbed, &["--service=caddy"]);
        assert!(server.is_finished() && text.contains("haresources:"), "{text}");
        assert_eq!(text.contains("check::http://10.77.0.50/"), has_check, "{text}");
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn setup_shares_a_configuration_directory_only_if_it_is_equal() {
    let testbed = Testbed::new_pair(ConfigFiles::default(), ECHO_PORT);
    skip_file_checks(&testbed);
    for name in ["a", "b"] {
        let script = format!(
            "mkdir /run/upper /run/work; mount -t overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work overlay /etc
            cd /etc; rm -rf caddy traefik; mkdir caddy traefik; echo same >caddy/main; touch traefik/{name}"
        );
        run_on(&testbed, name, &script);
    }
    let text = propose_setup(&testbed, &["--service=caddy", "--service=traefik"]);
    assert!(text.contains(" traefik files::/etc/caddy\n"), "{text}");
    assert!(text.contains("/etc/traefik/a exists only on a; /etc/traefik/b exists only on b"), "{text}");
}

/// Makes `hearth check` succeed on both hosts, so that this machine does not need the services that a test names.
fn skip_file_checks(testbed: &Testbed) {
    for name in ["a", "b"] {
        let script = format!("[ $1 = check ] || exec {} \"$@\"", programs().hearth.display());
        write_program(&testbed.cluster.lab.host_dir(name).join("hearth"), &script);
    }
}
