//! A user at the console: opens pages, presses buttons, fills in fields and reads.

use crate::devtools::{STEP_TIMEOUT, Tab};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use std::cell::Cell;
use std::path::PathBuf;
use tests::Lab;
use tests::browser::npm_package;
use tests::process::holds_within;

const USER_SCRIPT: &str = include_str!("user.js");
/// The tallest screenshot, in pixels.
const MAX_SCREENSHOT_HEIGHT: u64 = 2400;

/// Where to save the picture of this name, if it is wanted.
pub(crate) fn screenshot_directory(name: &str) -> Option<PathBuf> {
    let is_named = |file: &str| [".webp", "-dark.webp"].iter().any(|end| file.strip_suffix(end) == Some(name));
    let is_wanted = std::env::var("PICTURES").ok().is_none_or(|files| files.split_whitespace().any(is_named));
    std::env::var_os("SCREENSHOTS").filter(|_| is_wanted).map(PathBuf::from)
}

pub(crate) struct Browser {
    pub(crate) tab: Tab,
    /// The node's URL, to which paths are relative.
    base: String,
    axe: String,
    screen: Cell<(u64, u64)>,
    clicks: Cell<usize>,
}

impl Browser {
    pub(crate) fn start(lab: &Lab, base: String) -> Self {
        let axe = std::fs::read_to_string(npm_package("axe-core").join("axe.min.js")).expect("axe-core is installed");
        Self { tab: Tab::start(lab), base, axe, screen: Cell::default(), clicks: Cell::new(0) }
    }

    /// The links, buttons, choices and files that the user has clicked. Typing does not count.
    pub(crate) fn clicks(&self) -> usize {
        self.clicks.get()
    }

    pub(crate) fn wide(&self) {
        self.resize((1360, 850));
    }

    pub(crate) fn phone(&self) {
        self.resize((390, 800));
    }

    fn resize(&self, (width, height): (u64, u64)) {
        self.screen.set((width, height));
        let screen = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.tab.call("Emulation.setDeviceMetricsOverride", screen);
    }

    /// Opens a path of the first node, or a whole URL.
    #[track_caller]
    pub(crate) fn open(&self, url: &str) {
        let url = if url.starts_with('/') { format!("{}{url}", self.base) } else { url.to_owned() };
        let _ = self.tab.evaluate("window.isLeaving = true");
        self.tab.call("Page.navigate", json!({ "url": url }));
        self.wait_loaded();
    }

    /// Presses the browser's Back button.
    #[track_caller]
    pub(crate) fn back(&self) {
        self.read("(window.isLeaving = true, history.back())");
        self.wait_loaded();
    }

    #[track_caller]
    fn wait_loaded(&self) {
        let is_loaded =
            || self.tab.evaluate("!window.isLeaving && document.readyState == 'complete'") == Ok(true.into());
        assert!(holds_within(STEP_TIMEOUT, is_loaded), "no new page has loaded: {}", self.describe());
    }

    /// Calls a function of `user.js`.
    #[track_caller]
    fn act(&self, function: &str, arguments: &Value) -> Value {
        let result = self.tab.evaluate(&format!("{USER_SCRIPT}.{function}(...{arguments})"));
        match result {
            Ok(value) => {
                let is_click = matches!(function, "click" | "upload") || (function == "fill" && value == true);
                self.clicks.set(self.clicks() + usize::from(is_click));
                value
            }
            Err(error) => panic!("{error}\n{}", self.describe()),
        }
    }

    /// Presses the link or button with this text, and waits for the page that it leads to.
    #[track_caller]
    pub(crate) fn click(&self, text: &str) {
        self.click_in("", text);
    }

    /// Like [`Browser::click`], within the smallest row, item, form or card that contains the text `within`.
    #[track_caller]
    pub(crate) fn click_in(&self, within: &str, text: &str) {
        if self.act("click", &json!([text, within])) == true {
            self.wait_loaded();
        }
    }

    /// Sets the field with this label. A checkbox takes `true` or `false`, and a selection a value or its text.
    #[track_caller]
    pub(crate) fn fill(&self, label: &str, value: &str) {
        self.act("fill", &json!([label, value]));
    }

    #[track_caller]
    pub(crate) fn upload(&self, label: &str, file_name: &str, content: &str) {
        self.act("upload", &json!([label, file_name, content]));
    }

    #[track_caller]
    pub(crate) fn upload_bytes(&self, label: &str, file_name: &str, content: &[u8]) {
        self.act("upload", &json!([label, file_name, content]));
    }

    /// The target of the link with this text.
    #[track_caller]
    pub(crate) fn href(&self, text: &str) -> String {
        self.act("href", &json!([text])).as_str().unwrap_or_default().to_owned()
    }

    /// Requests a URL in the user's session, such as a download. Returns the status and the body.
    #[track_caller]
    pub(crate) fn fetch(&self, url: &str) -> (u16, String) {
        serde_json::from_value(self.act("fetch", &json!([url]))).expect("a status and a text")
    }

    /// Like [`Browser::fetch`], but posts these fields.
    #[track_caller]
    pub(crate) fn post(&self, url: &str, form: &[(&str, &str)]) -> (u16, String) {
        serde_json::from_value(self.act("fetch", &json!([url, form]))).expect("a status and a text")
    }

    /// The value of a JavaScript expression as text; empty while no page is loaded.
    pub(crate) fn read(&self, expression: &str) -> String {
        self.tab.evaluate(&format!("String({expression})")).unwrap_or_default().as_str().unwrap_or_default().to_owned()
    }

    /// The visible text of the page without its menu, with single spaces.
    pub(crate) fn text(&self) -> String {
        self.read("document.querySelector('main').innerText").split_whitespace().collect::<Vec<_>>().join(" ")
    }

    fn describe(&self) -> String {
        format!("at {}: {}", self.read("location.href"), self.text().chars().take(1500).collect::<String>())
    }

    /// Waits until the page shows this text. Only its live regions change meanwhile.
    #[track_caller]
    pub(crate) fn expect(&self, text: &str) {
        let is_live = self.read("document.querySelector('[data-live], [data-filter]') !== null") == "true";
        let is_shown = || self.text().contains(text);
        assert!(
            is_shown() || is_live && holds_within(STEP_TIMEOUT, is_shown),
            "`{text}` is not shown {}",
            self.describe()
        );
    }

    /// Opens a page again and again until it shows this text.
    #[track_caller]
    pub(crate) fn open_until(&self, url: &str, text: &str) {
        let is_shown = || {
            self.open(url);
            self.text().contains(text)
        };
        assert!(holds_within(STEP_TIMEOUT, is_shown), "`{text}` is not shown {}", self.describe());
    }

    /// Checks that this text is nowhere in the page's HTML.
    #[track_caller]
    pub(crate) fn expect_no(&self, text: &str) {
        assert!(!self.read("document.body.innerHTML").contains(text), "`{text}` is shown {}", self.describe());
    }

    /// Checks the page with axe-core, and saves it as `name` if screenshots are wanted. A fault fails the task at its
    /// end.
    #[track_caller]
    pub(crate) fn check(&self, name: &str) {
        self.tab.evaluate(&self.axe).expect("axe-core loads");
        let mut faults = vec![self.act("faults", &json!([]))];
        if let Some(directory) = screenshot_directory(name) {
            std::fs::create_dir_all(&directory).expect("SCREENSHOTS names a directory");
            self.save(directory.join(format!("{name}.webp")));
            self.read("document.documentElement.dataset.theme = 'dark'");
            faults.push(self.act("faults", &json!([["color-contrast"]])));
            self.save(directory.join(format!("{name}-dark.webp")));
            self.read("delete document.documentElement.dataset.theme");
        }
        let faults = faults.iter().filter_map(Value::as_array).flatten().map(|fault| format!("{name}: {fault}"));
        self.tab.errors.borrow_mut().extend(faults);
    }

    fn save(&self, file: PathBuf) {
        let (width, height) = self.screen.get();
        self.resize((
            width,
            self.read("document.documentElement.scrollHeight").parse().unwrap_or(height).min(MAX_SCREENSHOT_HEIGHT),
        ));
        let shot = self.tab.call("Page.captureScreenshot", json!({ "format": "webp", "quality": 82 }));
        self.resize((width, height));
        let image = STANDARD.decode(shot["data"].as_str().unwrap_or_default()).expect("an image");
        std::fs::write(file, image).expect("the directory is writable");
    }

    /// The accessibility faults, script errors and policy violations since the last call, each on a new line.
    pub(crate) fn take_faults(&self) -> Vec<String> {
        self.tab.errors.take().iter().map(|fault| format!("\n  {fault}")).collect()
    }
}
