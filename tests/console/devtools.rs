//! One tab of a headless Chromium, driven through the DevTools protocol.

use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;
use tests::Lab;
use tests::prerequisites::{is_root, program};
use tests::process::{Process, wait_until};
use tokio_tungstenite::tungstenite::{Message, WebSocket, client};

/// The timeout of any step. It is long because other tests share the machine.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(30);

const CHROMIUM_FLAGS: [&str; 12] = [
    // A page that comes back from this cache would still be marked as leaving.
    "--disable-back-forward-cache",
    "--headless",
    "--no-first-run",
    "--disable-gpu",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-extensions",
    "--disable-sync",
    "--disable-dev-shm-usage",
    "--hide-scrollbars",
    // The browser must not contact anything but the lab's nodes.
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*",
    "--remote-debugging-port=0",
];

pub(crate) struct Tab {
    socket: RefCell<WebSocket<TcpStream>>,
    session: Option<Value>,
    last_id: Cell<u64>,
    /// Uncaught exceptions, and violations of the content security policy.
    pub(crate) errors: RefCell<Vec<String>>,
    _process: Process,
}

impl Tab {
    pub(crate) fn start(lab: &Lab) -> Self {
        let profile = lab.path("chromium");
        let mut command = Command::new(program("chromium").expect("the test has asked for it"));
        command.env("TMPDIR", lab.dir()).env("TZ", "UTC");
        command.args(CHROMIUM_FLAGS).arg(format!("--user-data-dir={}", profile.display()));
        // Chromium refuses to start as root with its sandbox.
        command.args(is_root().then_some("--no-sandbox")).arg("about:blank");
        let process = Process::start(&mut command, lab.dir(), "chromium");
        let read = || std::fs::read_to_string(profile.join("DevToolsActivePort")).unwrap_or_default();
        wait_until("Chromium listens", STEP_TIMEOUT * 2, || read().lines().count() == 2);
        let address = format!("127.0.0.1:{}", read().replace('\n', ""));
        let stream = TcpStream::connect(address.split('/').next().expect("a port")).expect("Chromium listens");
        stream
            .set_read_timeout(Some(STEP_TIMEOUT * 2))
            .and_then(|()| stream.set_nodelay(true))
            .expect("an open socket");
        let socket = RefCell::new(client(format!("ws://{address}"), stream).expect("a WebSocket").0);
        let mut tab =
            Self { socket, session: None, last_id: Cell::new(0), errors: RefCell::default(), _process: process };
        let target = tab.call("Target.createTarget", json!({ "url": "about:blank" }))["targetId"].take();
        let attach = json!({ "targetId": target, "flatten": true });
        tab.session = Some(tab.call("Target.attachToTarget", attach)["sessionId"].take());
        for domain in ["Runtime", "Log"] {
            tab.call(&format!("{domain}.enable"), json!({}));
        }
        tab
    }

    #[track_caller]
    pub(crate) fn call(&self, method: &str, params: Value) -> Value {
        self.try_call(method, params).unwrap_or_else(|error| panic!("{method}: {error}"))
    }

    fn try_call(&self, method: &str, params: Value) -> Result<Value, String> {
        self.last_id.set(self.last_id.get() + 1);
        let mut request = json!({ "id": self.last_id.get(), "method": method });
        request["params"] = params;
        if let Some(session) = &self.session {
            request["sessionId"] = session.clone();
        }
        let mut socket = self.socket.borrow_mut();
        socket.send(Message::text(request.to_string())).expect("Chromium runs");
        loop {
            let message = socket.read().expect("Chromium answers");
            let mut message: Value = serde_json::from_slice(&message.into_data()).unwrap_or_default();
            if message["id"] == self.last_id.get() {
                return if message["error"].is_null() {
                    Ok(message["result"].take())
                } else {
                    Err(message["error"].to_string())
                };
            }
            let entry = &message["params"]["entry"];
            let is_blocked = entry["source"] == "security" && entry["level"] == "error";
            if is_blocked || message["method"] == "Runtime.exceptionThrown" {
                self.errors.borrow_mut().push(message["params"].to_string());
            }
        }
    }

    /// The value of a JavaScript expression, awaited. Fails also if the page is replaced meanwhile.
    pub(crate) fn evaluate(&self, expression: &str) -> Result<Value, String> {
        let params = json!({ "expression": expression, "awaitPromise": true, "returnByValue": true });
        let mut reply = self.try_call("Runtime.evaluate", params)?;
        match reply["exceptionDetails"]["exception"]["description"].as_str() {
            Some(exception) => Err(exception.to_owned()),
            None => Ok(reply["result"]["value"].take()),
        }
    }
}

impl Drop for Tab {
    /// Lets Chromium end its own processes. It is killed next in any case.
    fn drop(&mut self) {
        let socket = self.socket.get_mut();
        let _ = socket.send(Message::text(json!({ "id": 0, "method": "Browser.close" }).to_string()));
        while socket.read().is_ok() {}
    }
}
