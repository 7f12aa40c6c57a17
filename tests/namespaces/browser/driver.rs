//! Controls Chromium through chromedriver and the WebDriver protocol.

use hearth_lab::Namespaces;
use nix::sched::{CloneFlags, setns};
use serde_json::{Value, json};
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The timeout for every condition and request.
const BROWSER_TIMEOUT: Duration = Duration::from_secs(60);

/// One browser window, which is closed when this value is dropped.
pub struct Browser {
    driver: Child,
    /// The network namespace in which the driver listens, if it is not that of the test.
    network: Option<File>,
    port: u16,
    session: String,
}

impl Browser {
    /// Opens `url` in a window of the given size.
    pub fn open(size: (u32, u32), url: &str) -> Browser {
        Browser::with_driver(Command::new("chromedriver"), None, size, url)
    }

    /// Opens `url` in a browser that runs on a host of the lab, and keeps its files in that host's directory.
    pub fn open_on_host(host: &Namespaces, size: (u32, u32), url: &str) -> Browser {
        let network = File::open(format!("/proc/{}/ns/net", host.pid())).expect("a network");
        let mut driver = host.command("chromedriver");
        driver.env("TMPDIR", "/mnt").env("HOME", "/mnt");
        Browser::with_driver(driver, Some(network), size, url)
    }

    fn with_driver(mut driver: Command, network: Option<File>, (width, height): (u32, u32), url: &str) -> Browser {
        let mut driver = driver.arg("--port=0").stdout(Stdio::piped()).spawn().expect("chromedriver");
        let mut lines = BufReader::new(driver.stdout.take().expect("a pipe")).lines();
        let port = lines.find_map(|line| {
            let line = line.expect("text");
            line.split_once("successfully on port ")?.1.trim_end_matches('.').parse().ok()
        });

        let mut browser =
            Browser { driver, network, port: port.expect("chromedriver prints its port"), session: String::new() };
        let arguments = ["--headless=new", "--no-sandbox", "--disable-dev-shm-usage"];
        let options = json!({"browserName": "chrome", "goog:chromeOptions": {"args": arguments}});
        let session = browser.post("", &json!({"capabilities": {"alwaysMatch": options}}));
        browser.session = format!("/{}", session["sessionId"].as_str().expect("a session"));

        let size = json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600});
        browser.cdp_command("Emulation.setDeviceMetricsOverride", &size);
        browser.post("/url", &json!({"url": url}));
        browser
    }

    /// Waits until the JavaScript `expression` is true on the page.
    pub fn wait_until(&self, expression: &str) {
        let started_at = Instant::now();
        while self.post("/execute/sync", &json!({"script": format!("return {expression}"), "args": []})) != json!(true)
        {
            let text = || self.post("/execute/sync", &json!({"script": "return document.body.innerText", "args": []}));
            assert!(started_at.elapsed() < BROWSER_TIMEOUT, "timed out waiting for: {expression}\n{}", text());
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Presses and releases a key, which must be `Enter` or `Tab`.
    pub fn press_key(&self, key: &str) {
        let (code, text) = if key == "Enter" { (13, "\r") } else { (9, "") };
        let key = json!({"type": "keyDown", "key": key, "code": key, "windowsVirtualKeyCode": code, "text": text});
        self.cdp_command("Input.dispatchKeyEvent", &key);
        self.cdp_command(
            "Input.dispatchKeyEvent",
            &json!({"type": "keyUp", "key": key["key"], "windowsVirtualKeyCode": code}),
        );
    }

    /// Types into the element that has the focus.
    pub fn type_text(&self, text: &str) {
        self.cdp_command("Input.insertText", &json!({"text": text}));
    }

    /// Saves the window as target/tmp/screenshots/NAME.png.
    pub fn screenshot(&self, name: &str) {
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("screenshots");
        std::fs::create_dir_all(&directory).expect("a directory");
        let image = self.post("/goog/cdp/execute", &json!({"cmd": "Page.captureScreenshot", "params": {}}));
        let file = File::create(directory.join(name).with_extension("png")).expect("a file");
        let mut decoder = Command::new("base64").arg("-d").stdin(Stdio::piped()).stdout(file).spawn().expect("base64");
        let data = image["data"].as_str().expect("an image");
        decoder.stdin.take().expect("a pipe").write_all(data.as_bytes()).expect("base64 reads its input");
        assert!(decoder.wait().expect("base64 exits").success());
    }

    fn cdp_command(&self, name: &str, parameters: &Value) {
        self.post("/goog/cdp/execute", &json!({"cmd": name, "params": parameters}));
    }

    fn connect(&self) -> TcpStream {
        std::thread::scope(|scope| {
            let thread = scope.spawn(|| {
                if let Some(network) = &self.network {
                    setns(network, CloneFlags::CLONE_NEWNET).expect("the driver's network namespace can be entered");
                }
                TcpStream::connect(("127.0.0.1", self.port)).expect("the driver is running")
            });
            thread.join().expect("a connection")
        })
    }

    fn post(&self, path: &str, body: &Value) -> Value {
        let mut stream = self.connect();
        stream.set_read_timeout(Some(BROWSER_TIMEOUT)).expect("the timeout is set");
        let (body, session) = (body.to_string(), &self.session);
        write!(
            stream,
            "POST /session{session}{path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
        .expect("the request is sent");

        // The driver ignores `Connection: close`, so the body must be read by its length.
        let mut reader = BufReader::new(stream);
        let mut headers = String::new();
        while !headers.ends_with("\r\n\r\n") {
            assert!(reader.read_line(&mut headers).expect("a response header") > 0, "{path}: {headers}");
        }

        let length =
            headers.lines().find_map(|line| line.to_lowercase().strip_prefix("content-length:")?.trim().parse().ok());
        let mut body = vec![0; length.expect("a length")];
        reader.read_exact(&mut body).expect("a response body");

        let mut response: Value = serde_json::from_slice(&body).expect("JSON");
        assert!(headers.starts_with("HTTP/1.1 200"), "{path}: {response}");
        response["value"].take()
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // A signal ends only the driver. This request also closes the browser and deletes its profile.
        if matches!(self.driver.try_wait(), Ok(None)) {
            let mut stream = self.connect();
            let _ = stream.set_read_timeout(Some(BROWSER_TIMEOUT));
            let _ = stream.write_all(b"GET /shutdown HTTP/1.1\r\nHost: localhost\r\n\r\n");
            let _ = stream.read_exact(&mut [0]);
        }
        let _ = self.driver.kill();
        let _ = self.driver.wait();
    }
}
