//! Chromium, led by its own driver over the WebDriver protocol.

use hearth_lab::Space;
use nix::sched::{CloneFlags, setns};
use serde_json::{Value, json};
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Longest wait for anything that must happen.
const DEADLINE: Duration = Duration::from_secs(60);

/// One window. It ends with the test.
pub struct Browser {
    driver: Child,
    /// Where it listens, if not in this network.
    network: Option<File>,
    port: u16,
    session: String,
}

impl Browser {
    /// Opens a window of this size with a page in it.
    pub fn open(size: (u32, u32), url: &str) -> Browser {
        Browser::led_by(Command::new("chromedriver"), None, size, url)
    }

    /// The same on a machine of the lab, in whose folder it leaves its files.
    pub fn inside(machine: &Space, size: (u32, u32), url: &str) -> Browser {
        let network = File::open(format!("/proc/{}/ns/net", machine.pid())).expect("a network");
        let mut driver = machine.command("chromedriver");
        driver.env("TMPDIR", "/mnt").env("HOME", "/mnt");
        Browser::led_by(driver, Some(network), size, url)
    }

    fn led_by(mut driver: Command, network: Option<File>, (width, height): (u32, u32), url: &str) -> Browser {
        let mut driver = driver.arg("--port=0").stdout(Stdio::piped()).spawn().expect("chromedriver");
        let mut lines = BufReader::new(driver.stdout.take().expect("a pipe")).lines();
        let port = lines.find_map(|line| {
            let line = line.expect("text");
            line.split_once("successfully on port ")?.1.trim_end_matches('.').parse().ok()
        });
        let mut browser = Browser { driver, network, port: port.expect("it says where"), session: String::new() };
        let arguments = ["--headless=new", "--no-sandbox", "--disable-dev-shm-usage"];
        let options = json!({"browserName": "chrome", "goog:chromeOptions": {"args": arguments}});
        let session = browser.ask("", &json!({"capabilities": {"alwaysMatch": options}}));
        browser.session = format!("/{}", session["sessionId"].as_str().expect("a session"));
        let size = json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600});
        browser.command("Emulation.setDeviceMetricsOverride", &size);
        browser.ask("/url", &json!({"url": url}));
        browser
    }

    /// Waits until this is true on the page.
    pub fn until(&self, words: &str) {
        let begin = Instant::now();
        while self.ask("/execute/sync", &json!({"script": format!("return {words}"), "args": []})) != json!(true) {
            let text = || self.ask("/execute/sync", &json!({"script": "return document.body.innerText", "args": []}));
            assert!(begin.elapsed() < DEADLINE, "not so: {words}\n{}", text());
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Presses a key and lets it go.
    pub fn press(&self, key: &str) {
        let (code, text) = if key == "Enter" { (13, "\r") } else { (9, "") };
        let key = json!({"type": "keyDown", "key": key, "code": key, "windowsVirtualKeyCode": code, "text": text});
        self.command("Input.dispatchKeyEvent", &key);
        self.command(
            "Input.dispatchKeyEvent",
            &json!({"type": "keyUp", "key": key["key"], "windowsVirtualKeyCode": code}),
        );
    }

    /// Types into the element that has the focus.
    pub fn type_text(&self, text: &str) {
        self.command("Input.insertText", &json!({"text": text}));
    }

    /// Saves the window as target/tmp/screenshots/NAME.png.
    pub fn screenshot(&self, name: &str) {
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("screenshots");
        std::fs::create_dir_all(&directory).expect("a directory");
        let image = self.ask("/goog/cdp/execute", &json!({"cmd": "Page.captureScreenshot", "params": {}}));
        let file = File::create(directory.join(name).with_extension("png")).expect("a file");
        let mut decoder = Command::new("base64").arg("-d").stdin(Stdio::piped()).stdout(file).spawn().expect("base64");
        let data = image["data"].as_str().expect("an image");
        decoder.stdin.take().expect("a pipe").write_all(data.as_bytes()).expect("base64 reads its input");
        assert!(decoder.wait().expect("base64 exits").success());
    }

    fn command(&self, name: &str, parameters: &Value) {
        self.ask("/goog/cdp/execute", &json!({"cmd": name, "params": parameters}));
    }

    fn connect(&self) -> TcpStream {
        std::thread::scope(|scope| {
            let thread = scope.spawn(|| {
                if let Some(network) = &self.network {
                    setns(network, CloneFlags::CLONE_NEWNET).expect("its network");
                }
                TcpStream::connect(("127.0.0.1", self.port)).expect("the driver runs")
            });
            thread.join().expect("a connection")
        })
    }

    fn ask(&self, path: &str, body: &Value) -> Value {
        let mut stream = self.connect();
        stream.set_read_timeout(Some(DEADLINE)).expect("a deadline");
        let (body, session) = (body.to_string(), &self.session);
        write!(
            stream,
            "POST /session{session}{path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
        .expect("a question");
        // The driver keeps the connection whatever it is asked.
        let mut reader = BufReader::new(stream);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(reader.read_line(&mut head).expect("a head") > 0, "{path}: {head}");
        }
        let length =
            head.lines().find_map(|line| line.to_lowercase().strip_prefix("content-length:")?.trim().parse().ok());
        let mut body = vec![0; length.expect("a length")];
        reader.read_exact(&mut body).expect("an answer");
        let mut answer: Value = serde_json::from_slice(&body).expect("JSON");
        assert!(head.starts_with("HTTP/1.1 200"), "{path}: {answer}");
        answer["value"].take()
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // It ends its browser when it is asked to end.
        let _ = nix::sys::signal::kill(
            nix::unistd::Pid::from_raw(self.driver.id() as i32),
            nix::sys::signal::Signal::SIGTERM,
        );
        let _ = self.driver.wait();
    }
}
