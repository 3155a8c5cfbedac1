//! The change flow: a posted form is previewed, confirmed with a comment, and becomes one revision.
//!
//! The node keeps no state between the steps. The preview posts the form's fields again, with a digest of what it
//! showed.

mod diff;
mod scheduling;

pub(crate) use diff::new_values;
pub(crate) use scheduling::{scheduled_time, time_field};

use crate::context::{Cx, EarlyReturn};
use crate::ui::{self, Field, StatusColour};
use api::{Code, Problem};
use control::changes::advice::ChangeAdvice;
use control::logins::random_secret;
use maud::{Markup, Render, html};
use raft_store::{Authorship, EditRequest};
use routing::{IndexRebuildScope, View};
use schema::resource::{EditAction, RiskyEditOptIns, RowEdit, RowEdits};
use schema::{Kind, RowKey};
use serde_json::Value;

/// How many recently changed rows are searched for the author of a conflicting change.
const MAX_CONFLICT_SEARCH_ROWS: u64 = 1000;

impl Cx {
    /// Whether this request is the confirmation of a preview.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.value("_reviewed").is_some()
    }

    /// A random key that is the same whenever one confirmation is repeated.
    pub(crate) fn once(&self) -> String {
        self.value("_once").map_or_else(random_secret, str::to_owned)
    }
}

/// The page on which a user confirms an action.
pub(crate) struct ConfirmationPage {
    title: String,
    lines: Vec<String>,
    warnings: Vec<String>,
    effect: Markup,
    button: String,
    has_comment: bool,
    is_schedulable: bool,
}

impl ConfirmationPage {
    pub(crate) fn new(title: impl Into<String>) -> Self {
        Self {
            title: title.into(),
            lines: Vec::new(),
            warnings: Vec::new(),
            effect: html! {},
            button: "Apply".into(),
            has_comment: true,
            is_schedulable: false,
        }
    }

    /// The diff. If it differs at the time of the confirmation, the user is asked again.
    pub(crate) fn lines(self, lines: Vec<String>) -> Self {
        Self { lines, ..self }
    }

    pub(crate) fn warnings(self, warnings: Vec<String>) -> Self {
        Self { warnings, ..self }
    }

    /// Further content, such as a simulation.
    pub(crate) fn effect(self, effect: impl Render) -> Self {
        Self { effect: effect.render(), ..self }
    }

    pub(crate) fn button(self, label: impl Into<String>) -> Self {
        Self { button: label.into(), ..self }
    }

    /// For an action that stores no comment.
    pub(crate) fn without_comment(self) -> Self {
        Self { has_comment: false, ..self }
    }

    /// The author and comment, once the user has confirmed exactly this diff. The title and the diff are then the
    /// default entry in the audit log.
    ///
    /// # Errors
    /// Halts with the preview until then.
    pub(crate) fn confirm(self, cx: &Cx) -> Result<Authorship, EarlyReturn> {
        let digest = access::tokens::hash(self.lines.join("\n").as_bytes());
        if cx.value("_reviewed") == Some(&digest) {
            cx.audit(format!("{}: {}", self.title, self.lines.join("; ")).trim_end_matches([':', ' ']));
            return Ok(cx.sign(cx.value("_comment").unwrap_or(&self.title)));
        }
        let body = html! {
            @if cx.is_confirmed() {
                div role="alert" { (ui::notice(StatusColour::Warn, "Something has changed since your preview. Check the new one.")) }
            }
            @for warning in &self.warnings { (ui::warning(warning)) }
            @if !self.lines.is_empty() { (ui::card("What will change", ui::diff(&self.lines))) }
            (self.effect)
            form.form.card[self.has_comment] method="post" action=(cx.url_with(&[])) {
                @for (name, value) in cx.form.iter().filter(|(name, _)| !name.starts_with('_')) { (ui::hidden(name, value)) }
                (ui::hidden("_csrf", &cx.user.csrf))
                (ui::hidden("_reviewed", &digest))
                (ui::hidden("_once", cx.once()))
                @if self.has_comment {
                    (Field::text(cx, "_comment", "Comment").placeholder(&self.title).hint("Recorded with your name."))
                }
                @if self.is_schedulable { (time_field(cx, scheduling::SCHEDULE_TIME_FIELD).hint("Leave it empty to make the change now.")) }
                div.row.submit {
                    button.primary { (self.button) }
                    button name="_back" value="true" data-back[!cx.has_form_page] { "Back" }
                }
            }
        };
        Err(cx.page_with(&self.title, ui::badge(StatusColour::Info, "Preview: not applied yet"), body).into())
    }
}

/// Edits of rows that become one revision.
pub(crate) struct Change {
    review: ConfirmationPage,
    edits: Vec<RowEdit>,
    permits: RiskyEditOptIns,
}

impl Change {
    pub(crate) fn new(title: impl Into<String>) -> Self {
        // The preview shows the limits and prices that are removed.
        Self {
            review: ConfirmationPage::new(title),
            edits: Vec::new(),
            permits: RiskyEditOptIns { losses: true, ..RiskyEditOptIns::default() },
        }
    }

    pub(crate) fn edit(mut self, edit: RowEdit) -> Self {
        self.edits.push(edit);
        self
    }

    /// `parent` is the deck of a rate or the plan of a route.
    pub(crate) fn create(self, kind: Kind, parent: Option<&str>, row: Value) -> Self {
        self.edit(RowEdit { action: EditAction::Create { kind, parent: parent.map(Into::into), row }, if_match: None })
    }

    /// Applies a JSON Merge Patch (RFC 7396), unless the row no longer has the [`ui::etag`].
    pub(crate) fn patch(self, key: RowKey, patch: Value, etag: Option<&str>) -> Self {
        self.edit(RowEdit { action: EditAction::Patch(key, patch), if_match: etag.map(str::to_owned) })
    }

    /// Deletes a row. The preview lists the trunks, users and DIDs that are deleted with an account.
    pub(crate) fn delete(self, key: RowKey, etag: Option<&str>) -> Self {
        let cascade = key.kind() == Kind::Account;
        self.edit(RowEdit { action: EditAction::Delete { key, cascade }, if_match: etag.map(str::to_owned) })
    }

    /// Allows rows to move between accounts, and to refer to the numbers of another account. Only for staff.
    pub(crate) fn across_accounts(self, is_allowed: bool) -> Self {
        Self { permits: RiskyEditOptIns { moves: is_allowed, foreign: is_allowed, ..self.permits }, ..self }
    }

    pub(crate) fn effect(self, effect: impl Render) -> Self {
        Self { review: self.review.effect(effect), ..self }
    }

    /// Lets staff enter a later time in the preview. [`Change::commit`] then halts, so its caller must have nothing
    /// left to do but report the change.
    pub(crate) fn schedulable(self) -> Self {
        Self { review: ConfirmationPage { is_schedulable: true, ..self.review }, ..self }
    }

    pub(crate) fn edits(&self, cx: &Cx) -> RowEdits {
        let mut edits = RowEdits { edits: self.edits.clone(), audience: cx.audience(), permits: self.permits };
        control::changes::rows::add_defaults(&mut edits, cx.tables());
        edits
    }

    /// The tables as they would be after the change.
    pub(crate) fn view_after(&self, cx: &Cx) -> Result<View, Problem> {
        let view = cx.view();
        let edited = self.edits(cx).apply(view.tables()).map_err(|refusals| Problem::of_refusals(&refusals))?;
        Ok(View::rebuild(&view, &edited.after, &IndexRebuildScope::by(&edited.change), view.revision))
    }

    /// Makes the change and returns its revision.
    ///
    /// # Errors
    /// Halts with the preview until the user has confirmed it, or with the reasons why the change is refused.
    pub(crate) async fn commit(self, cx: &Cx) -> Result<u64, EarlyReturn> {
        self.submit(cx, true).await
    }

    /// Like [`Change::commit`], with a preview only if there is a warning. For changes that affect no calls yet.
    pub(crate) async fn apply(self, cx: &Cx) -> Result<u64, EarlyReturn> {
        self.submit(cx, false).await
    }

    async fn submit(mut self, cx: &Cx, is_previewed: bool) -> Result<u64, EarlyReturn> {
        let edits = self.edits(cx);
        let submit =
            async |dry_run, by| match cx.tables().edit(EditRequest { edits: edits.clone(), dry_run, by }, None).await {
                Ok(reply) => Ok(reply),
                Err(error) => Err(name_other_editor(cx, error.into()).await),
            };
        let preview = submit(true, cx.sign("")).await?;
        if preview.lines.is_empty() {
            return Err(Problem::new(422, "nothing would change")
                .hint("the values are already as you entered them")
                .into());
        }
        let ChangeAdvice { warnings, ambiguous, .. } = ChangeAdvice::on_edits(cx.tables(), &edits).await;
        // Existing files and programs may write such amounts, but a person can simply be asked.
        if let Some(problem) = ambiguous {
            return Err(problem.into());
        }
        let title = self.review.title.clone();
        let later = self.review.is_schedulable.then(|| scheduling::changes(&edits)).flatten();
        self.review.is_schedulable = later.is_some();
        let is_risky = !preview.losses.is_empty() || edits.permits.foreign;
        let lines = diff::lines(cx.view().tables(), &edits, &preview);
        let losses = if cx.principal().account.is_none() || preview.losses.is_empty() {
            preview.losses
        } else {
            // The other losses concern the provider's limits and prices.
            cx.view().tables().voicemail_losses(self.view_after(cx)?.tables())
        };
        let warnings = [losses, warnings].concat();
        let by = match is_previewed || !warnings.is_empty() {
            true => self.review.lines(lines).warnings(warnings).confirm(cx)?,
            false => cx.sign(&title),
        };
        if let Some(at) = scheduled_time(cx, scheduling::SCHEDULE_TIME_FIELD)? {
            let changes = later.ok_or_else(|| Problem::new(422, "this change cannot be scheduled"))?;
            return Err(scheduling::schedule(cx, &title, changes, is_risky, at, by).await.into());
        }
        let revision = submit(false, by).await?.revision;
        cx.audit(format!("{title}: revision {revision}"));
        Ok(revision)
    }
}

/// Adds to a conflict who changed the row, and how. A customer is not told, since it may not see all fields.
async fn name_other_editor(cx: &Cx, problem: Problem) -> Problem {
    let Some(row) = problem.place.clone().filter(|_| problem.code == Code::PreconditionFailed) else { return problem };
    let mut error = format!("{row} was changed while you were editing it");
    let searched = if cx.principal().account.is_none() { MAX_CONFLICT_SEARCH_ROWS } else { 0 };
    for (info, lines) in cx.tables().recent_diffs(searched).await.unwrap_or_default() {
        let head = format!("~ {row}: ");
        if let Some(line) = lines.iter().find(|line| line.starts_with(&head)) {
            let how = ui::revision_line(line).replacen(&head, "", 1);
            let author = info.author();
            let by = if author.is_empty() { author } else { format!(" by {author}") };
            error = format!("{row} was changed{by} in revision {} while you were editing it: `{how}`", info.revision);
            break;
        }
    }
    Problem { error, place: None, ..problem }.hint("submit again to preview your change on top of that one")
}
