//! The declaration of one page: its path, handler, users and menu entry.

use crate::access::{MenuEntry, MenuGroup, PageAccess};
use crate::context::{Cx, Reply};
use crate::icon::Icon;
use api::Scope;
use futures_util::future::LocalBoxFuture;
use schema::CustomerRight;
use std::time::Duration;

const DEFAULT_PAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// A page, or the target of a form. Its handler runs on a blocking thread, so that rendering never delays a call.
pub(crate) struct Page {
    pub(crate) is_post: bool,
    pub(crate) path: &'static str,
    pub(crate) access: PageAccess,
    pub(crate) right: Option<CustomerRight>,
    pub(crate) timeout: Duration,
    pub(crate) handler: Box<dyn Fn(Cx) -> LocalBoxFuture<'static, Reply> + Send + Sync>,
    menu: Option<(MenuGroup, &'static str, Icon)>,
}

impl Page {
    /// A page for staff with the scope `read`.
    pub(crate) fn get<F: Future<Output = Reply> + 'static>(
        path: &'static str,
        handler: impl Fn(Cx) -> F + Send + Sync + 'static,
    ) -> Self {
        let handler = Box::new(move |cx| Box::pin(handler(cx)) as LocalBoxFuture<'static, Reply>);
        Self {
            is_post: false,
            path,
            access: PageAccess::Staff(Scope::Read),
            right: None,
            timeout: DEFAULT_PAGE_TIMEOUT,
            handler,
            menu: None,
        }
    }

    /// The target of a form, for staff with the scope `tables`. If the handler fails, the page with the same path is
    /// shown with the error and the posted values.
    pub(crate) fn post<F: Future<Output = Reply> + 'static>(
        path: &'static str,
        handler: impl Fn(Cx) -> F + Send + Sync + 'static,
    ) -> Self {
        Self { is_post: true, ..Self::get(path, handler).scope(Scope::Tables) }
    }

    pub(crate) fn access(self, access: PageAccess) -> Self {
        Self { access, ..self }
    }

    pub(crate) fn scope(self, scope: Scope) -> Self {
        // A later scope must not turn a portal page into a staff page.
        if self.access == PageAccess::Customers { self } else { self.access(PageAccess::Staff(scope)) }
    }

    /// Makes this a page of the portal.
    pub(crate) fn for_customers(self) -> Self {
        self.access(PageAccess::Customers)
    }

    /// Customers without this right get neither the page nor its menu entry.
    pub(crate) fn right(self, right: CustomerRight) -> Self {
        Self { right: Some(right), ..self }
    }

    pub(crate) fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    pub(crate) fn menu(self, menu: MenuGroup, label: &'static str, icon: Icon) -> Self {
        Self { menu: Some((menu, label, icon)), ..self }
    }

    pub(crate) fn menu_entry(&self) -> Option<MenuEntry> {
        self.menu.map(|(menu, label, icon)| MenuEntry {
            menu,
            label,
            icon,
            path: self.path,
            access: self.access,
            right: self.right,
        })
    }
}
