//! What happens around every handler: authentication, CSRF checks, the audit log, error pages and security headers.

use crate::access::PageAccess;
use crate::app::{App, NodeDependencies};
use crate::context::{Cx, EarlyReturn, Reply};
use crate::form::{self, UploadCache};
use crate::oidc::IdentityProvider;
use crate::page::Page;
use crate::session;
use crate::{assets, links, ui};
use api::{Problem, Scope};
use axum::Router;
use axum::body::Body;
use axum::extract::{FromRequestParts as _, RawPathParams, Request};
use axum::http::header::{self, HeaderName};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::any;
use control::logins::random_secret;
use http_server::{Peer, QuotaPermit};
use jiff::tz::TimeZone;
use maud::html;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use supervise::AccountConcurrencyLimiter;
use tokio::runtime::Handle;
use tokio::time::timeout;

/// Limits the threads that render pages. Further requests wait.
static RENDER_SLOTS: LazyLock<AccountConcurrencyLimiter> = LazyLock::new(|| AccountConcurrencyLimiter::new(16, 16, 4));
/// How long a client may take to send a form, and a form with a file.
const FORM_RECEIVE_TIMEOUT: Duration = Duration::from_secs(15);
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(300);

/// How long a response waits for its entry in the audit log, which takes longer only without a quorum.
const AUDIT_LOG_WRITE_TIMEOUT: Duration = Duration::from_secs(1);

const SECURITY_HEADERS: [(HeaderName, &str); 4] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         media-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    (header::CACHE_CONTROL, "no-store"),
    (header::REFERRER_POLICY, "same-origin"),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
];

/// The pages of one path.
#[derive(Default)]
struct PathHandlers {
    get: Option<Page>,
    post: Option<Page>,
}

pub(crate) fn router(options: NodeDependencies, pages: Vec<Page>) -> Router {
    let menu = pages.iter().filter_map(Page::menu_entry).collect();
    let app = Arc::new(App {
        provider: options.oidc.clone().map(IdentityProvider::new),
        options,
        menu,
        uploads: UploadCache::default(),
        customer_uploads: UploadCache::for_customers(),
        page_state: Mutex::default(),
        local_csrf: random_secret(),
        local_logins: Mutex::default(),
        throttle: Mutex::default(),
        portal_throttle: Mutex::default(),
        reset_throttle: Mutex::default(),
    });
    let mut endpoints = BTreeMap::<&str, PathHandlers>::new();
    for page in pages {
        let endpoint = endpoints.entry(page.path).or_default();
        let slot = if page.is_post { &mut endpoint.post } else { &mut endpoint.get };
        assert!(slot.is_none(), "two pages have the path {}", page.path);
        *slot = Some(page);
    }
    let service = |endpoint: PathHandlers| {
        let (app, endpoint) = (Arc::clone(&app), Arc::new(endpoint));
        any(move |request: Request| serve(app, endpoint, request))
    };
    let router = assets::router().fallback_service(service(PathHandlers::default()));
    endpoints.into_iter().fold(router, |router, (path, endpoint)| router.route(path, service(endpoint)))
}

async fn serve(app: Arc<App>, endpoint: Arc<PathHandlers>, request: Request) -> Response {
    let (mut parts, body) = request.into_parts();
    let Some(&peer) = parts.extensions.get::<Peer>() else { return StatusCode::INTERNAL_SERVER_ERROR.into_response() };
    let params = RawPathParams::from_request_parts(&mut parts, &()).await;
    let params = params.iter().flatten().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let zone = session::cookie(&parts.headers, "tandem_zone").and_then(|name| TimeZone::get(&name).ok());
    let mut cx = Cx {
        user: session::identify(&app, peer, &parts.headers).await,
        app,
        peer,
        path: parts.uri.path().to_owned(),
        params,
        query: form::decode(parts.uri.query().unwrap_or_default().as_bytes()),
        headers: parts.headers,
        form: Vec::new(),
        has_form_page: endpoint.get.is_some(),
        problem: None,
        zone: zone.unwrap_or(TimeZone::UTC),
        audited: Arc::default(),
        ids: Arc::default(),
        drawn: Arc::default(),
    };
    let is_post = parts.method == Method::POST;
    let reply = match admit(&mut cx, &endpoint, &parts.method, parts.extensions.get(), body).await {
        Ok(()) => run(cx.clone(), endpoint, is_post).await,
        Err(halt) => Err(halt),
    };
    let mut response = respond(&cx, reply);
    for (name, value) in SECURITY_HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

/// Checks that the user may make this request, and reads its form.
async fn admit(
    cx: &mut Cx,
    endpoint: &PathHandlers,
    method: &Method,
    share: Option<&QuotaPermit>,
    body: Body,
) -> Result<(), EarlyReturn> {
    if let Some(Err(problem)) = share.map(|share| share.charge(cx.principal(), &cx.view())) {
        let page = ([(header::RETRY_AFTER, "1")], respond(cx, Err(problem.into())));
        return Err(EarlyReturn::Response(Box::new(page.into_response())));
    }
    let page = match *method {
        Method::GET | Method::HEAD => endpoint.get.as_ref(),
        Method::POST => endpoint.post.as_ref(),
        _ => None,
    };
    if cx.peer.is_portal && cx.path == "/" {
        return Err(cx.redirect("/portal", "").into());
    }
    let page = page.filter(|page| !(cx.peer.is_portal && matches!(page.access, PageAccess::Staff(_))));
    let page = page.ok_or_else(|| Problem::new(404, "there is no such page").hint("use the menu or the search"))?;
    if page.access != PageAccess::Public && cx.principal().role.is_none() {
        let next = if page.is_post || cx.path == "/" { String::new() } else { cx.url_with(&[]) };
        return Err(cx.redirect(links::url("/login", &[("next", &next)]), "").into());
    }
    if cx.user.lacks_second_factor
        && page.access != PageAccess::Public
        && !matches!(page.path, "/profile/totp" | "/logout")
    {
        return Err(cx.redirect("/profile/totp", "").into());
    }
    if !page.access.admits(cx.principal()) {
        return Err(match cx.path == "/" {
            true => cx.redirect("/portal", "").into(),
            false => Problem::new(403, "your role does not permit this").hint("ask an administrator").into(),
        });
    }
    if let Some(right) = page.right {
        control::permissions::visibility::require(&cx.view(), cx.principal(), right)?;
    }
    if !page.is_post {
        return Ok(());
    }
    let forged = || Problem::new(403, "the form has expired, or is from another site").hint("reload its page");
    if !is_same_origin(&cx.headers) {
        return Err(forged().into());
    }
    let may_upload = match cx.principal().account {
        Some(_) => matches!(page.right, Some(schema::CustomerRight::CallFlows | schema::CustomerRight::Customers)),
        None => cx.may(Scope::Tables),
    };
    let uploader = may_upload.then_some((cx.uploads(), cx.user.principal.token.as_str()));
    let limit = if uploader.is_some() { UPLOAD_TIMEOUT } else { FORM_RECEIVE_TIMEOUT };
    let read = timeout(limit, form::read(&cx.headers, body, uploader)).await;
    cx.form = read.map_err(|_| Problem::new(408, "the form took too long to arrive").hint("send it again"))??;
    // Comparing hashes takes a time that reveals nothing about the token.
    let sent = access::tokens::hash(cx.raw("_csrf").unwrap_or_default().as_bytes());
    if page.access != PageAccess::Public && sent != access::tokens::hash(cx.user.csrf.as_bytes()) {
        return Err(forged().into());
    }
    Ok(())
}

/// Whether the browser says that the request comes from one of our pages. This also protects the login form, which has
/// no session and therefore no CSRF token.
fn is_same_origin(headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    match (text("sec-fetch-site"), text("origin")) {
        (Some(site), _) => matches!(site, "same-origin" | "none"),
        (None, Some(origin)) => origin.split_once("://").is_some_and(|(_, host)| Some(host) == text("host")),
        (None, None) => true,
    }
}

/// Runs the handler on a blocking thread.
async fn run(cx: Cx, endpoint: Arc<PathHandlers>, is_post: bool) -> Reply {
    let (permit, runtime) = (RENDER_SLOTS.acquire(cx.principal().account.as_deref()).await, Handle::current());
    let job = supervise::blocking(move || {
        let _permit = permit;
        // This thread continues if the client disconnects, so no action escapes the audit log.
        runtime.block_on(async {
            let reply = handle(cx.clone(), &endpoint, is_post).await;
            let action = cx.audited.lock().take().filter(|action| is_post && !action.is_empty());
            if let Some(action) = action {
                let auditor = cx.auditor();
                let _ = timeout(
                    AUDIT_LOG_WRITE_TIMEOUT,
                    tokio::spawn(async move { auditor.record(action.trim_end_matches('.')).await }),
                )
                .await;
            }
            reply
        })
    });
    job.await
}

async fn handle(mut cx: Cx, endpoint: &PathHandlers, is_post: bool) -> Reply {
    let get = endpoint.get.as_ref().filter(|page| page.access.admits(cx.principal()));
    let goes_back = cx.value("_back").is_some();
    if let Some(post) = endpoint.post.as_ref().filter(|_| is_post && !goes_back) {
        let reply = call(post, &cx).await;
        if let (Err(EarlyReturn::Problem(problem)), Some(action)) = (&reply, cx.audited.lock().as_mut()) {
            *action = format!("Failed ({}): {action}", problem.status);
        }
        match reply {
            Err(EarlyReturn::Problem(problem)) if get.is_some() => cx.problem = Some(*problem),
            reply => return reply,
        }
    }
    let Some(get) = get else { return cx.redirect("/", "") };
    match (call(get, &cx).await, cx.problem) {
        (Err(EarlyReturn::Problem(_)), Some(first)) => Err(first.into()),
        (reply, _) => reply,
    }
}

async fn call(page: &Page, cx: &Cx) -> Reply {
    let hint = if page.is_post { "the change may still be applied: check before you retry" } else { "try again" };
    let late = |_| Problem::new(504, format!("the node did not finish within {} s", page.timeout.as_secs())).hint(hint);
    let response = timeout(page.timeout, (page.handler)(cx.clone())).await.map_err(late)??;
    if page.is_post && page.access != PageAccess::Public && response.status().is_redirection() {
        cx.audited.lock().get_or_insert_with(|| format!("POST {}", cx.path));
    }
    Ok(response)
}

fn respond(cx: &Cx, reply: Reply) -> Response {
    let problem = match reply {
        Ok(response) => return response,
        Err(EarlyReturn::Response(response)) => return *response,
        Err(EarlyReturn::Problem(problem)) => *problem,
    };
    let title = match problem.status {
        403 => "Not permitted",
        404 => "Not found",
        500.. => "Not available",
        _ => "That did not work",
    };
    let cx = Cx { problem: Some(problem), ..cx.clone() };
    respond(&cx, cx.page(title, html! { p { (ui::link_button("/", "Go to the start page")) } }))
}
