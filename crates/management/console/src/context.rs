//! The context of one request: the node, the user and the submitted values.

use crate::app::App;
use crate::form::{FormPairs, Upload, UploadCache};
use crate::links::{segment, url};
use crate::session::{User, cookie};
use api::{Principal, Problem, Scope};
use axum::body::Body;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE, LOCATION, SET_COOKIE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use control::logins::AuditedLoginEditor;
use control::{ControlPlane, Imports};
use http_server::Peer;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use parking_lot::Mutex;
use primitives::clock::Wall;
use routing::View;
use rust_decimal::Decimal;
use schema::resource::Audience;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The cookie that carries a notice across a redirect.
pub(crate) const NOTICE_COOKIE: &str = "tandem_notice";
/// The most characters of a notice, so that its cookie stays within the browsers' limit.
const MAX_NOTICE_CHARS: usize = 300;

/// The result of a page's handler.
pub(crate) type Reply = Result<Response, EarlyReturn>;

/// Why a handler returns early.
pub(crate) enum EarlyReturn {
    /// The request has failed.
    Problem(Box<Problem>),
    /// A component has the response already, such as an export or a preview.
    Response(Box<Response>),
}

impl From<Problem> for EarlyReturn {
    fn from(problem: Problem) -> Self {
        Self::Problem(Box::new(problem))
    }
}

impl From<raft_store::TableStoreError> for EarlyReturn {
    fn from(error: raft_store::TableStoreError) -> Self {
        Problem::from(error).into()
    }
}

impl From<Reply> for EarlyReturn {
    fn from(reply: Reply) -> Self {
        reply.map_or_else(|halt| halt, |response| Self::Response(Box::new(response)))
    }
}

/// The context of one request.
#[derive(Clone)]
pub(crate) struct Cx {
    pub(crate) app: Arc<App>,
    pub(crate) peer: Peer,
    pub(crate) headers: HeaderMap,
    /// Without scopes on a public page.
    pub(crate) user: User,
    pub(crate) path: String,
    pub(crate) params: FormPairs,
    pub(crate) query: FormPairs,
    /// The posted fields, also while their form is shown again.
    pub(crate) form: FormPairs,
    /// Whether a page with this path shows the form.
    pub(crate) has_form_page: bool,
    /// Why the posted form is shown again.
    pub(crate) problem: Option<Problem>,
    pub(crate) zone: TimeZone,
    /// What this request has done, for the audit log.
    pub(crate) audited: Arc<Mutex<Option<String>>>,
    /// The number of element IDs that were made for this page.
    pub(crate) ids: Arc<AtomicUsize>,
    pub(crate) drawn: Arc<Mutex<FieldCache>>,
}

/// The identifiers that a picker offers; `None` if there are too many.
type PickerChoices = Option<Arc<[String]>>;

/// What the fields of a page have in common.
#[derive(Default)]
pub(crate) struct FieldCache {
    /// Their names and labels, for the page's error message.
    pub(crate) labels: FormPairs,
    /// The choices by table and account.
    pub(crate) choices: BTreeMap<(schema::Kind, Option<String>), PickerChoices>,
}

/// The node and the user.
impl Cx {
    pub(crate) fn control(&self) -> &dyn ControlPlane {
        &*self.app.options.control
    }

    pub(crate) fn control_arc(&self) -> Arc<dyn ControlPlane> {
        Arc::clone(&self.app.options.control)
    }

    pub(crate) fn tables(&self) -> &raft_store::Handle {
        &self.app.options.tables
    }

    pub(crate) fn view(&self) -> Arc<View> {
        self.tables().view()
    }

    /// Whether every node can store an account's `kind`, which came with `pass_headers`.
    pub(crate) fn supports_account_kinds(&self) -> bool {
        !schema::VersionGate::from(&self.tables().cluster()).has("pass_headers")
    }

    pub(crate) fn imports(&self) -> &Imports {
        &self.app.options.imports
    }

    /// Runs code that itself waits for asynchronous work, such as a query of the CDR store. Calls get the CPU first.
    pub(crate) fn blocking<T>(&self, job: impl FnOnce() -> T) -> T {
        let _low = raft_store::LowThreadPriorityGuard::begin();
        tokio::task::block_in_place(job)
    }

    pub(crate) const fn principal(&self) -> &Principal {
        &self.user.principal
    }

    pub(crate) fn may(&self, scope: Scope) -> bool {
        self.principal().has(scope)
    }

    /// Whether the user is staff, or a customer with this right.
    pub(crate) fn has(&self, right: schema::CustomerRight) -> bool {
        self.audience().has(self.view().tables(), right)
    }

    /// The account of a portal user.
    pub(crate) fn account(&self) -> Result<&str, Problem> {
        self.principal().account.as_deref().ok_or_else(|| Problem::new(403, "this page is for customers"))
    }

    pub(crate) fn audience(&self) -> Audience {
        self.principal().account.as_deref().map_or(Audience::Provider, |account| Audience::Customer(account.into()))
    }

    /// The author and comment of a change by this user.
    pub(crate) fn sign(&self, comment: &str) -> raft_store::Authorship {
        let who = if self.principal().token.is_empty() { "console" } else { "" };
        self.principal().sign(who.to_owned(), comment.to_owned())
    }

    /// Describes what this request has done, for the audit log.
    pub(crate) fn audit(&self, action: impl Into<String>) {
        *self.audited.lock() = Some(action.into());
    }

    /// Notes that the handler has written its own entry in the audit log.
    pub(crate) fn skip_audit(&self) {
        self.audit("");
    }

    pub(crate) fn auditor(&self) -> AuditedLoginEditor {
        self.auditor_as(&self.principal().token)
    }

    /// For a user who is only just signing in.
    pub(crate) fn auditor_as(&self, name: &str) -> AuditedLoginEditor {
        AuditedLoginEditor { tables: self.tables().clone(), by: name.to_owned(), address: Some(self.peer.address) }
    }

    /// The browser's time zone; UTC until the script has reported it.
    pub(crate) const fn zone(&self) -> &TimeZone {
        &self.zone
    }

    pub(crate) fn local(&self, at: Wall) -> ZonedDateTime {
        let time = i64::try_from(at.0).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or_default();
        time.to_zoned_datetime(self.zone.clone())
    }

    /// A number that makes an element's ID unique in this page.
    pub(crate) fn next_id(&self) -> usize {
        self.ids.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn cookie(&self, name: &str) -> Option<String> {
        cookie(&self.headers, name)
    }
}

/// The submitted values.
impl Cx {
    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// A parameter of the page's path.
    pub(crate) fn param(&self, name: &str) -> &str {
        self.params.iter().find(|(own, _)| own == name).map_or("", |(_, value)| value)
    }

    /// A field of the form, or else a query parameter, exactly as it was typed.
    pub(crate) fn raw(&self, name: &str) -> Option<&str> {
        self.form.iter().chain(&self.query).find(|(own, _)| own == name).map(|(_, value)| value.as_str())
    }

    /// A field of the form, which a link cannot set.
    pub(crate) fn posted(&self, name: &str) -> Option<&str> {
        self.form.iter().find(|(own, _)| own == name).map(|(_, value)| value.as_str())
    }

    /// Like [`Cx::raw`], but trimmed; `None` if it is empty.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.raw(name).map(str::trim).filter(|value| !value.is_empty())
    }

    /// All values of a repeated field.
    pub(crate) fn values(&self, name: &str) -> Vec<&str> {
        let named = self.form.iter().chain(&self.query).filter(|(own, _)| own == name);
        named.map(|(_, value)| value.trim()).filter(|value| !value.is_empty()).collect()
    }

    pub(crate) fn required(&self, name: &str) -> Result<&str, Problem> {
        self.value(name).ok_or_else(|| Problem::parameter(name, format!("`{name}` is empty")).hint("fill it in"))
    }

    pub(crate) fn parsed<T: FromStr<Err: Display>>(&self, name: &str) -> Result<Option<T>, Problem> {
        let parse = |text: &str| {
            text.parse().map_err(|error| Problem::parameter(name, format!("`{text}` is not valid here: {error}")))
        };
        self.value(name).map(parse).transpose()
    }

    /// The lines of a field that are not blank.
    pub(crate) fn lines(&self, name: &str) -> Vec<&str> {
        self.value(name).unwrap_or_default().lines().map(str::trim).filter(|line| !line.is_empty()).collect()
    }

    /// A percentage that is not negative, with or without its sign.
    pub(crate) fn percent(&self, name: &str) -> Result<Option<Decimal>, Problem> {
        let parse = |text: &str| {
            let read =
                Decimal::from_str_exact(text.trim_end_matches([' ', '%'])).ok().filter(Decimal::is_sign_positive);
            read.ok_or_else(|| {
                Problem::parameter(name, format!("`{text}` is not a percentage")).hint("write it as 7.5")
            })
        };
        self.value(name).map(parse).transpose()
    }

    /// The country of the national numbers in a form: the one chosen there, or else the portal user's.
    pub(crate) fn country(&self) -> Option<schema::Country> {
        let view = self.view();
        let account = self.principal().account.as_deref().or_else(|| self.value("account"));
        let own = account.and_then(|name| view.account(name)?.country());
        self.value("country").and_then(|code| code.parse().ok()).or(own)
    }

    /// A phone number, with any of the usual separators.
    pub(crate) fn phone_number(&self, name: &str) -> Result<Option<schema::E164>, Problem> {
        let problem = |text: &str| {
            let hint = "write it with its country code, as +447700900123";
            Problem::new(422, format!("`{text}` is not a phone number")).field(name).hint(hint)
        };
        self.value(name)
            .map(|text| importer::typed_number(text, self.country()).ok_or_else(|| problem(text)))
            .transpose()
    }

    /// A time in RFC 3339, or a date or date and time in the user's zone.
    pub(crate) fn time(&self, name: &str) -> Result<Option<Wall>, Problem> {
        let parse = |text: &str| {
            let local = || {
                Some(text.parse::<jiff::civil::DateTime>().ok()?.to_zoned_datetime(self.zone.clone()).ok()?.timestamp())
            };
            let time = text.parse::<Timestamp>().ok().or_else(local);
            time.and_then(|time| u64::try_from(time.as_millisecond()).ok()).map(Wall).ok_or_else(|| {
                Problem::parameter(name, format!("`{text}` is not a time")).hint("write it as 2026-01-31 07:00")
            })
        };
        self.value(name).map(parse).transpose()
    }

    pub(crate) fn uploads(&self) -> &UploadCache {
        if self.principal().account.is_some() { &self.app.customer_uploads } else { &self.app.uploads }
    }

    /// The file that was uploaded in this field, or whose ticket the field carries.
    pub(crate) fn file(&self, name: &str) -> Result<Arc<Upload>, Problem> {
        let ticket =
            self.value(name).ok_or_else(|| Problem::parameter(name, "no file is selected").hint("choose one"))?;
        let gone = || Problem::parameter(name, "this node no longer has the uploaded file").hint("upload it again");
        self.uploads().find(&self.principal().token, ticket).ok_or_else(gone)
    }

    /// This page's URL with some parameters replaced. An empty value removes one.
    pub(crate) fn url_with(&self, replaced: &[(&str, &str)]) -> String {
        let kept = self.query.iter().filter(|(name, _)| !replaced.iter().any(|(other, _)| other == name));
        let all = kept.map(|(name, value)| (name.as_str(), value.as_str())).chain(replaced.iter().copied());
        url(&self.path, &all.collect::<Vec<_>>())
    }
}

/// Responses other than pages.
impl Cx {
    /// Sends the browser to another page, which shows `notice` once. The notice is also the default audit entry.
    pub(crate) fn redirect(&self, to: impl AsRef<str>, notice: &str) -> Reply {
        let mut response = (StatusCode::SEE_OTHER, [(LOCATION, to.as_ref())]).into_response();
        if !notice.is_empty() {
            self.audited.lock().get_or_insert_with(|| notice.to_owned());
            self.set_cookie(
                &mut response,
                NOTICE_COOKIE,
                &notice.chars().take(MAX_NOTICE_CHARS).collect::<String>(),
                30,
            );
        }
        Ok(response)
    }

    pub(crate) fn download(&self, file_name: &str, media_type: &str, content: impl Into<Body>) -> Reply {
        let disposition = format!("attachment; filename*=UTF-8''{}", segment(file_name).replace('@', "%40"));
        Ok(([(CONTENT_TYPE, media_type), (CONTENT_DISPOSITION, &disposition)], content.into()).into_response())
    }

    /// Sets a cookie that scripts cannot read. A lifetime of 0 removes it.
    pub(crate) fn set_cookie(&self, response: &mut Response, name: &str, value: &str, seconds: u64) {
        let secure = if self.peer.is_https { "; Secure" } else { "" };
        let line = format!("{name}={}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}", segment(value));
        if let Ok(line) = line.parse() {
            response.headers_mut().append(SET_COOKIE, line);
        }
    }
}
