//! The editors of an account's phones, ring groups, menus, queues, conference rooms and announcements.
//!
//! Each page exists for staff below `/customers/NAME` and for the customer below `/portal`, with one handler. What a
//! customer may change is decided by the tables, as for the API.

mod audio;
mod editor;
mod hours;
mod lists;
mod live;
mod owner;
mod provisioning;
pub(crate) mod voicemail;

pub(crate) use lists::{RegisteredPhonesAndTrunks, card, list};
pub(crate) use owner::staff_url;

use crate::Page;
use api::Scope;
use control::pbx::announcements::ANNOUNCEMENT_UPLOAD_TIMEOUT;
use schema::{CustomerRight, Kind};

/// The path of a page for staff, and in the portal.
macro_rules! paths {
    ($below:literal) => {
        [concat!("/customers/{name}", $below), concat!("/portal", $below)]
    };
}

/// All pages but the portal's lists, which are in its menu.
pub(crate) fn pages() -> Vec<Page> {
    let row = |kind, path| {
        let post = Page::post(path, move |cx| editor::submit(cx, kind)).timeout(ANNOUNCEMENT_UPLOAD_TIMEOUT);
        vec![Page::get(path, move |cx| editor::page(cx, kind)).scope(Scope::Records), post]
    };
    let opening = |kind, path| {
        let post = Page::post(path, move |cx| hours::submit(cx, kind));
        vec![Page::get(path, move |cx| hours::page(cx, kind)).scope(Scope::Tables), post]
    };
    let status = |kind, path| {
        let scope = if kind == Kind::Room { Scope::Calls } else { Scope::Tables };
        let post = Page::post(path, move |cx| live::submit(cx, kind)).scope(scope);
        vec![Page::get(path, move |cx| live::page(cx, kind)).scope(Scope::Records), post]
    };
    let sound = |_, path| vec![Page::get(path, audio::download)];
    let listing = |kind, path| vec![Page::get(path, move |cx| list(cx, kind)).scope(Scope::Records)];
    let pages = [
        twice(Kind::User, paths!("/new/phone"), row),
        twice(Kind::User, paths!("/phones/{id}"), row),
        twice(Kind::User, paths!("/phones/{id}/setup"), |_, path| vec![Page::post(path, provisioning::create)]),
        twice(Kind::User, paths!("/phones/{id}/remove-device"), |_, path| vec![Page::post(path, provisioning::remove)]),
        twice(Kind::User, paths!("/phones/{id}/resync"), |_, path| vec![Page::post(path, provisioning::resync)]),
        twice(Kind::Group, paths!("/new/group"), row),
        twice(Kind::Group, paths!("/groups/{id}"), row),
        twice(Kind::Group, paths!("/groups/{id}/hours"), opening),
        twice(Kind::Menu, paths!("/new/menu"), row),
        twice(Kind::Menu, paths!("/menus/{id}"), row),
        twice(Kind::Menu, paths!("/menus/{id}/hours"), opening),
        twice(Kind::Queue, paths!("/new/queue"), row),
        twice(Kind::Queue, paths!("/queues/{id}"), row),
        twice(Kind::Queue, paths!("/queues/{id}/live"), status),
        twice(Kind::Room, paths!("/new/room"), row),
        twice(Kind::Room, paths!("/rooms/{id}"), row),
        twice(Kind::Room, paths!("/rooms/{id}/live"), status),
        twice(Kind::Announcement, paths!("/new/announcement"), row),
        twice(Kind::Announcement, paths!("/announcements/{id}"), row),
        twice(Kind::Announcement, paths!("/announcements/{id}/audio"), sound),
        twice(Kind::User, paths!("/voicemail/{id}"), |_, path| voicemail::mailbox_pages(path)),
        twice(Kind::User, paths!("/voicemail/{id}/{message}"), |_, path| voicemail::message_pages(path)),
        // The provider's own announcements.
        listing(Kind::Announcement, "/announcements"),
        row(Kind::Announcement, "/new/announcement"),
        row(Kind::Announcement, "/announcements/{id}"),
        sound(Kind::Announcement, "/announcements/{id}/audio"),
    ];
    pages.into_iter().flatten().collect()
}

fn twice(kind: Kind, [staff, portal]: [&'static str; 2], make: impl Fn(Kind, &'static str) -> Vec<Page>) -> Vec<Page> {
    // A customer who may not add phones may still change their passwords.
    let limited = |page: Page| if kind == Kind::User { page } else { page.right(CustomerRight::CallFlows) };
    make(kind, staff).into_iter().chain(make(kind, portal).into_iter().map(Page::for_customers).map(limited)).collect()
}
