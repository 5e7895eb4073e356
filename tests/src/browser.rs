//! A headless Chromium that tests drive as a user would, by WebDriver: <https://www.w3.org/TR/webdriver2/>.

use data_encoding::BASE64;
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::wait;

const DRIVER: &str = "chromedriver";

/// Longer than any page takes to load.
const PATIENCE: Duration = Duration::from_secs(60);

/// A browser with one page.
pub struct Browser {
    driver: Child,
    address: String,
    session: String,
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Without this the browser outlives its driver.
        let _ = exchange(&self.address, "DELETE", &self.session, None);
        let _ = self.driver.kill();
        let _ = self.driver.wait();
    }
}

/// The driver takes a free port of one address family, and exits if the same port of the other is in use.
const DRIVER_ATTEMPTS: usize = 5;

/// Starts the driver, and returns it with its port; `None` if it has exited without one.
fn start_driver() -> std::io::Result<Option<(Child, String)>> {
    let mut driver = Command::new(DRIVER).arg("--port=0").stdout(Stdio::piped()).spawn()?;
    let output = BufReader::new(driver.stdout.take().expect("it is piped"));
    let port = output.lines().map_while(Result::ok).find_map(|line| {
        let (_, port) = line.split_once("successfully on port ")?;
        Some(port.trim_end_matches('.').to_owned())
    });
    match port {
        Some(port) => Ok(Some((driver, port))),
        None => driver.wait().map(|_| None),
    }
}

impl Browser {
    /// Starts the browser with a window of this size. Where it is not installed or cannot run, reports that the test is
    /// skipped and returns `None`.
    ///
    /// # Panics
    /// If `chromedriver` does not print its port or answers without a session.
    #[must_use]
    pub fn start(width: u32, height: u32) -> Option<Self> {
        let (driver, port) = match (0..DRIVER_ATTEMPTS).find_map(|_| start_driver().transpose()) {
            Some(Err(error)) if error.kind() == std::io::ErrorKind::NotFound => {
                return skip(&format!("there is no {DRIVER} (Debian: chromium-driver)"));
            }
            started => started.expect("it finds a port").expect("it runs"),
        };
        let address = format!("127.0.0.1:{port}");
        let arguments = [
            "--headless=new".to_owned(),
            "--no-sandbox".to_owned(),
            "--disable-gpu".to_owned(),
            "--disable-dev-shm-usage".to_owned(),
            "--disable-background-networking".to_owned(),
            "--hide-scrollbars".to_owned(),
            format!("--window-size={width},{height}"),
        ];
        let wanted = json!({ "capabilities": { "alwaysMatch": {
            "goog:loggingPrefs": { "browser": "ALL" },
            "goog:chromeOptions": { "args": arguments },
        }}});
        let mut browser = Self { driver, address, session: String::new() };
        match exchange(&browser.address, "POST", "/session", Some(&wanted)) {
            Ok(made) => {
                let id = made["sessionId"].as_str().expect("an id");
                browser.session = format!("/session/{id}");
                browser.resize(width, height);
                Some(browser)
            }
            Err(error) => skip(&format!("the browser does not start here: {error}")),
        }
    }

    fn command(&self, method: &str, path: &str, body: Option<&Value>) -> Value {
        let path = format!("{}{path}", self.session);
        exchange(&self.address, method, &path, body)
            .unwrap_or_else(|error| panic!("{path}: {error}"))
    }

    fn devtools(&self, command: &str, parameters: &Value) -> Value {
        let body = json!({ "cmd": command, "params": parameters });
        self.command("POST", "/goog/cdp/execute", Some(&body))
    }

    /// Gives the page exactly this size, and waits until it is drawn again.
    pub fn resize(&self, width: u32, height: u32) {
        let size =
            json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.devtools("Emulation.setDeviceMetricsOverride", &size);
        self.run("new Promise(drawn => requestAnimationFrame(() => requestAnimationFrame(drawn)))");
    }

    /// Sets the user's preferences, such as `("prefers-reduced-motion", "reduce")`, in place of all earlier ones.
    pub fn prefer(&self, features: &[(&str, &str)]) {
        let feature = |(name, value): &(&str, &str)| json!({ "name": name, "value": value });
        let features: Vec<Value> = features.iter().map(feature).collect();
        self.devtools("Emulation.setEmulatedMedia", &json!({ "features": features }));
    }

    /// Clicks with the mouse on the first element that this selector finds, once it is shown and enabled.
    pub fn click(&self, selector: &str) {
        let find = json!({ "using": "css selector", "value": format!("{selector}:not([aria-disabled=true])") });
        wait::until(&format!("a click on {selector}"), || {
            let post = |path: &str, body| {
                exchange(&self.address, "POST", &format!("{}{path}", self.session), Some(body))
            };
            let found = post("/element", &find)?;
            let id = found
                .as_object()
                .and_then(|it| it.values().next()?.as_str())
                .ok_or("no element")?;
            post(&format!("/element/{id}/click"), &json!({})).map(drop)
        });
    }

    /// Checks a screen of the console at the size of a phone and at 1280×720, in which the page stays, and keeps a
    /// [screenshot](Self::screenshot) of each.
    ///
    /// # Panics
    /// If texts overlap or are cut, if the page scrolls where it should not, or if the browser's console has a message.
    pub fn inspect(&self, name: &str) {
        for (width, height, suffix) in [(390, 844, "-phone"), (1280, 720, "")] {
            self.resize(width, height);
            self.screenshot(&format!("{name}{suffix}"));
            let faults = self.value(&format!("(\n{}\n)", include_str!("layout.js")));
            assert_eq!(faults, json!([]), "the layout of {name}{suffix}");
        }
        assert_eq!(self.complaints(), Vec::<String>::new(), "{name}");
    }

    /// Opens a page.
    pub fn open(&self, url: &str) {
        self.command("POST", "/url", Some(&json!({ "url": url })));
    }

    /// Evaluates an expression in the page.
    #[must_use]
    pub fn value(&self, expression: &str) -> Value {
        let script = json!({ "script": format!("return {expression}"), "args": [] });
        self.command("POST", "/execute/sync", Some(&script))
    }

    /// Runs a statement in the page.
    pub fn run(&self, statement: &str) {
        let _ = self.value(statement);
    }

    /// The text of the first element that this selector finds, as a reader sees it.
    #[must_use]
    pub fn text(&self, selector: &str) -> String {
        let text = self.value(&format!("document.querySelector({})?.innerText", json!(selector)));
        text.as_str().unwrap_or_default().to_owned()
    }

    /// Waits until an element's text holds this.
    pub fn until_text(&self, selector: &str, part: &str) {
        wait::until(&format!("'{part}' in {selector}"), || {
            let text = self.text(selector);
            if text.contains(part) { Ok(()) } else { Err(text) }
        });
    }

    /// Types on the keyboard, into the element that has the focus. `\u{e004}` is Tab, `\u{e006}` Enter.
    pub fn press(&self, keys: &str) {
        let strokes: Vec<Value> = keys
            .chars()
            .flat_map(|key| ["keyDown", "keyUp"].map(|kind| json!({ "type": kind, "value": key })))
            .collect();
        let actions =
            json!({ "actions": [{ "type": "key", "id": "keyboard", "actions": strokes }] });
        self.command("POST", "/actions", Some(&actions));
    }

    /// Sends one more stroke of an Enter that is held down.
    pub fn repeat_enter(&self) {
        let stroke = json!({ "type": "keyDown", "key": "Enter", "windowsVirtualKeyCode": 13, "text": "\r", "autoRepeat": true });
        self.devtools("Input.dispatchKeyEvent", &stroke);
    }

    /// Loads the page again.
    pub fn reload(&self) {
        self.command("POST", "/refresh", Some(&json!({})));
    }

    /// Processor time that the page has used since the first call, in seconds. The work of other programs does not
    /// count.
    #[must_use]
    pub fn busy_seconds(&self) -> f64 {
        self.devtools("Performance.enable", &json!({ "timeDomain": "threadTicks" }));
        let metrics = self.devtools("Performance.getMetrics", &json!({}));
        let rows = metrics["metrics"].as_array().into_iter().flatten();
        let busy = rows.filter(|row| row["name"] == "TaskDuration");
        busy.filter_map(|row| row["value"].as_f64()).sum()
    }

    /// The messages in the browser's console since the last call.
    #[must_use]
    pub fn complaints(&self) -> Vec<String> {
        let log = self.command("POST", "/se/log", Some(&json!({ "type": "browser" })));
        log.as_array().into_iter().flatten().map(ToString::to_string).collect()
    }

    /// Keeps a picture of the page where `CONCLAVE_SCREENSHOTS` names a directory.
    ///
    /// # Panics
    /// If it cannot be written.
    pub fn screenshot(&self, name: &str) {
        let Some(directory) = std::env::var_os("CONCLAVE_SCREENSHOTS") else { return };
        let size = self.value("[innerWidth, document.documentElement.scrollHeight]");
        let clip = json!({ "x": 0, "y": 0, "width": size[0], "height": size[1], "scale": 1 });
        let whole = json!({ "clip": clip, "captureBeyondViewport": true });
        let image = self.devtools("Page.captureScreenshot", &whole);
        let image =
            BASE64.decode(image["data"].as_str().expect("text").as_bytes()).expect("base64");
        let path = Path::new(&directory).join(format!("{name}.png"));
        std::fs::write(&path, image).expect("a directory to write to");
    }
}

fn skip(reason: &str) -> Option<Browser> {
    crate::skipped("a page in a browser", reason);
    None
}

/// Sends one request to the driver, and returns the `value` of its answer.
fn exchange(
    address: &str,
    method: &str,
    path: &str,
    body: Option<&Value>,
) -> Result<Value, String> {
    let failed = |error: std::io::Error| error.to_string();
    let body = body.map(ToString::to_string).unwrap_or_default();
    let mut stream = TcpStream::connect(address).map_err(failed)?;
    stream.set_read_timeout(Some(PATIENCE)).map_err(failed)?;
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: {address}\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).map_err(failed)?;
    // The driver leaves the connection open, so the body is read by its length.
    let mut answer = BufReader::new(stream);
    let (mut head, mut length) = (String::new(), 0);
    while !head.ends_with("\r\n\r\n") {
        let start = head.len();
        if answer.read_line(&mut head).map_err(failed)? == 0 {
            return Err(format!("no answer but '{head}'"));
        }
        if let Some(bytes) = head[start..].to_lowercase().strip_prefix("content-length:") {
            length = bytes.trim().parse().map_err(|error| format!("{bytes}: {error}"))?;
        }
    }
    let mut body = vec![0; length];
    answer.read_exact(&mut body).map_err(failed)?;
    let body = String::from_utf8_lossy(&body);
    let mut json: Value =
        serde_json::from_str(&body).map_err(|error| format!("{error}: {body}"))?;
    let value = json["value"].take();
    if head.starts_with("HTTP/1.1 200") { Ok(value) } else { Err(value.to_string()) }
}
