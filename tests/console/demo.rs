//! The cluster of `tandem demo --console` on a lab's addresses, with a browser at its first node.

use crate::browser::Browser;
use crate::devtools::STEP_TIMEOUT;
use std::cell::RefCell;
use std::process::Command;
use tests::prerequisites::is_root;
use tests::process::{Process, holds_within};
use tests::{Lab, node};

/// The password of every login.
pub(crate) const PASSWORD: &str = "twelve and more";

pub(crate) struct Demo<'lab> {
    pub(crate) browser: Browser,
    pub(crate) lab: &'lab Lab,
    /// The logins that [`Demo::sign_in_as`] has created.
    logins: RefCell<Vec<String>>,
    process: Running,
}

/// The demo's process. Killing it would leave its nodes running.
struct Running(Process);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.signal("TERM");
        holds_within(STEP_TIMEOUT * 2, || !self.0.runs());
    }
}

/// The executable without `CAP_SYS_NICE`, as an ordinary user runs the demo. With it, a node reads CDRs and renders
/// lists at low priority, and gets a tenth of its share of the CPU while other tests keep every core busy.
fn unprivileged_command() -> Command {
    if !is_root() {
        return Command::new(node::executable());
    }
    let mut command = Command::new("setpriv");
    command.args(["--bounding-set=-sys_nice", "--inh-caps=-sys_nice"]).arg(node::executable());
    command
}

impl<'lab> Demo<'lab> {
    pub(crate) fn start(lab: &'lab Lab) -> Self {
        let mut command = unprivileged_command();
        command.env("TMPDIR", lab.dir()).args(["demo", "--console", "--network", &lab.host(0).to_string()]);
        let mut process = Running(Process::start(&mut command, lab.dir(), "demo"));
        let url = format!("http://{}:8060", lab.host(11));
        let browser = Browser::start(lab, url.clone());
        let announced = format!("kill a site yourself: {url}/");
        holds_within(STEP_TIMEOUT * 4, || process.0.output().contains(&announced) || !process.0.runs());
        assert!(process.0.output().contains(&announced), "{}", process.0.output());
        Self { browser, lab, logins: RefCell::default(), process }
    }

    /// The URL of the node of site 1 (`fra`), 2 (`lon`) or 3 (`ams`).
    pub(crate) fn url(&self, site: u8) -> String {
        format!("http://{}:8060", self.lab.host(site * 10 + 1))
    }

    /// Runs a client command, which must succeed, and returns its output.
    #[track_caller]
    pub(crate) fn cli(&self, arguments: &[&str]) -> String {
        let (status, output) = node::run(&[arguments, &["--node", &self.url(1)]].concat());
        assert_eq!(status, Some(0), "{arguments:?}: {output}");
        output
    }

    /// The file whose existence keeps a node killed.
    pub(crate) fn kill_file(&self, node: &str) -> std::path::PathBuf {
        self.lab.path(&format!("tandem-demo-{}/{node}.killed", self.process.0.id()))
    }

    /// Signs in with a role, and ends on the start page. The login is named after its account, or else its role.
    #[track_caller]
    pub(crate) fn sign_in_as(&self, role: &str, account: Option<&str>) {
        let (browser, name) = (&self.browser, account.unwrap_or(role));
        if browser.read("location.origin + document.querySelector('.user')?.textContent") == self.url(1) + name {
            return;
        }
        self.forget_session();
        if self.logins.borrow().iter().any(|login| login == name) {
            browser.open("/login");
            return self.sign_in(name, PASSWORD, "");
        }
        let account = account.iter().flat_map(|account| ["--account", *account]);
        let output =
            self.cli(&["logins", "create", name, "--role", role].into_iter().chain(account).collect::<Vec<_>>());
        self.logins.borrow_mut().push(name.to_owned());
        self.accept(output.lines().next().unwrap_or_default());
    }

    pub(crate) fn forget_session(&self) {
        self.browser.tab.call("Network.clearBrowserCookies", serde_json::json!({}));
    }

    /// Submits the sign-in form that is open.
    #[track_caller]
    pub(crate) fn sign_in(&self, name: &str, password: &str, code: &str) {
        for (label, value) in [("Name", name), ("Password", password), ("Code", code)] {
            self.browser.fill(label, value);
        }
        self.browser.click("Sign in");
    }

    /// Opens an invitation and chooses [`PASSWORD`].
    #[track_caller]
    pub(crate) fn accept(&self, link: &str) {
        self.browser.open(link);
        self.browser.fill("New password", PASSWORD);
        self.browser.fill("New password again", PASSWORD);
        self.browser.click("Save and sign in");
    }
}
