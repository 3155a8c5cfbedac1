//! Imports a rate sheet in three steps: upload it, map its columns, and review its effect.
//!
//! The node keeps only the file. Each step carries the answers so far in its form, and reads the file again.

mod mapping;

use super::rates::{DeckUsage, NEW_DECK_PATH, first_changes};
use super::{form_card, page_url};
use crate::change::ConfirmationPage;
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, EarlyReturn, Reply};
use api::{Imported, Problem};
use control::{ImportTarget, RecentCallsForSimulation};
use importer::ImportOptions;
use maud::{Markup, html};
use raft_store::Authorship;

/// The bytes at the start of a file that show whether it is text.
const SNIFF_BYTES: usize = 4 << 10;

/// The importer's phrases that name command-line options, and what the console says instead.
const IMPORTER_PHRASE_REWORDINGS: [(&str, &str); 6] = [
    ("neither the file nor --increment gives an increment", "the sheet gives no increment and you entered none"),
    ("of which --duplicates chose one", "of which one was chosen as you answered"),
    (" (with `--deleted removed` they fall back to a shorter prefix)", ""),
    ("so --replace would", "so a full list would"),
    ("the stored option --", "the stored option "),
    ("the stored --", "the stored option "),
];

/// The names and values of import options, in the order in which they were given.
type ImportForm = Vec<(String, String)>;

/// How the file is read.
enum ImportPass {
    /// Only report, with a simulation on these calls.
    Preview(Option<RecentCallsForSimulation>),
    Apply(Authorship),
}

pub(super) async fn form(mut cx: Cx) -> Reply {
    if cx.form.is_empty() && cx.value("file").is_some() && cx.value("mapped").is_none() {
        // The sheet came with a new carrier. Nothing is applied before it is mapped.
        match submit(cx.clone()).await {
            Err(EarlyReturn::Problem(problem)) => cx.problem = Some(*problem),
            reply => return reply,
        }
    }
    if cx.value("mapped").is_some() && cx.problem.is_none() {
        // The user has gone back from the review.
        let (_, options) = mapping::options(&cx);
        let draft = read(&cx, &options, ImportPass::Preview(None)).await?;
        return mapping::page(&cx, &draft, &options, &mapping::offered(&cx), None);
    }
    let view = cx.view();
    if view.tables().decks().is_empty() {
        let empty = ui::empty("No rate decks yet", "A sheet is imported into a deck, which sets its currency.");
        return cx.page_with("Import a rate sheet", ui::primary_link(NEW_DECK_PATH, "New deck"), empty);
    }
    let (usage, mut decks) = (DeckUsage::of(view.tables()), Vec::from_iter(view.tables().decks().values()));
    decks.sort_by_key(|deck| !usage.is_bought(&deck.head.name));
    let decks =
        decks.iter().map(|deck| (deck.head.name.to_string(), format!("{} ({})", deck.head.name, deck.head.currency)));
    let scope = [("", "Changes: keep the deck's other rates"), ("true", "A full list: end the deck's other rates")];
    let fields = html! {
        (Field::select(&cx, "deck", "Deck", decks))
        (Field::select(&cx, "replace", "The sheet contains", scope))
        (Field::file(&cx, "file", "Rate sheet").required().hint("CSV or a workbook, as the carrier sent it."))
    };
    cx.page("Import a rate sheet", html! { (steps(0)) (form_card(&cx, "Upload", fields)) })
}

fn steps(current: usize) -> Markup {
    html! {
        ol.steps {
            @for (place, step) in ["Upload", "Map the columns", "Review and apply"].into_iter().enumerate() {
                li aria-current=[(place == current).then_some("step")] { (step) }
            }
        }
    }
}

pub(super) async fn submit(cx: Cx) -> Reply {
    let (deck, (earlier, mut options)) = (cx.required("deck")?, mapping::options(&cx));
    let (file, is_mapped) = (cx.file("file")?, cx.value("mapped").is_some());
    if is_binary(&file.bytes) {
        let what = format!("`{}` is neither text nor a workbook", file.name);
        return Err(Problem::parameter("file", what).hint("upload the rate sheet as CSV, XLSX, XLS or ODS").into());
    }
    let past =
        RecentCallsForSimulation::asked(cx.control(), (is_mapped && !cx.is_confirmed()).then_some("1h"), true).await?;
    let mut proposed = mapping::offered(&cx);
    let mut draft = match read(&cx, &options, ImportPass::Preview(past)).await {
        Ok(draft) => draft,
        // A mistyped answer must not lose the earlier ones.
        Err(problem) if options != earlier => {
            let draft = read(&cx, &earlier, ImportPass::Preview(None)).await?;
            return mapping::page(&cx, &draft, &earlier, &proposed, Some(&problem));
        }
        Err(problem) => return Err(problem.into()),
    };
    if !is_mapped || draft.preview.as_ref().is_some_and(|preview| !preview.questions.is_empty()) {
        while proposed.adopt(&draft, &mut options) {
            draft = read(&cx, &options, ImportPass::Preview(None)).await?;
        }
        return mapping::page(&cx, &draft, &options, &proposed, None);
    }
    let by = ConfirmationPage::new(format!("Import {} into {deck}", file.name))
        .lines(vec![format!("~ deck {deck}: {}", draft.summary)])
        .warnings(draft.warnings.iter().map(|warning| reworded(warning)).collect())
        .effect(effect(&cx, &draft))
        .button("Apply rates")
        .confirm(&cx)?;
    let Imported { revision, added, changed, removed, .. } = read(&cx, &options, ImportPass::Apply(by)).await?;
    cx.audit(format!("Import rates into {deck}: revision {revision}"));
    let notice = format!("Imported as revision {revision}: {added} rates added, {changed} changed, {removed} removed.");
    let next = if cx.value("setup").is_some() { "/setup/next".to_owned() } else { page_url(&cx, "rates", deck) };
    cx.redirect(next, &notice)
}

async fn read(cx: &Cx, options: &ImportForm, pass: ImportPass) -> Result<Imported, Problem> {
    let (deck, mut profile) = (cx.required("deck")?.to_owned(), ImportOptions::default());
    for (option, value) in options {
        profile.set(option, value).map_err(|error| Problem::new(400, error.what).hint(error.hint))?;
    }
    let (past, by) = match pass {
        ImportPass::Preview(past) => (past, None),
        ImportPass::Apply(by) => (None, Some(by)),
    };
    let what = ImportTarget::Rates { deck, preview: by.is_none(), past };
    let result = crate::importing::run(cx, what, profile, cx.value("replace").is_some(), by).await;
    result.map_err(|problem| Problem { error: reworded(&problem.error), ..problem })
}

fn reworded(message: &str) -> String {
    IMPORTER_PHRASE_REWORDINGS
        .iter()
        .fold(message.to_owned(), |message, (phrase, instead)| message.replace(phrase, instead))
}

/// Whether a file would be read as text although it is an image or the like. Any bytes are text in some encoding, but
/// a sheet has next to no control characters.
fn is_binary(bytes: &[u8]) -> bool {
    let (mut signs, mut controls) = (0, 0);
    let mut count = |text: &str| {
        signs += text.chars().count();
        controls += text.chars().filter(|sign| sign.is_control() && !sign.is_whitespace()).count();
        Ok::<_, sheets::ReadError>(())
    };
    // The importer reports a file that cannot be decoded at all.
    let _ = sheets::FileDecoder::new(u64::MAX).feed(&bytes[..bytes.len().min(SNIFF_BYTES)], &mut count);
    controls * 20 > signs
}

fn effect(cx: &Cx, draft: &Imported) -> Markup {
    let bullets = |lines: &[String]| html! { ul.findings { @for line in lines { li { (ui::sentence(line)) } } } };
    let notes: Vec<String> =
        draft.notes.iter().filter(|note| !draft.below_cost.contains(note)).map(|note| reworded(note)).collect();
    let tone = |count: u64, tone: StatusColour| if count == 0 { StatusColour::Neutral } else { tone };
    html! {
        (ui::stats(html! {
            (ui::stat("Added", ui::count(draft.added), "New prefixes, or new dates", tone(draft.added, StatusColour::Info)))
            (ui::stat("Changed", ui::count(draft.changed), "", tone(draft.changed, StatusColour::Warn)))
            (ui::stat("Removed", ui::count(draft.removed), "", tone(draft.removed, StatusColour::Bad)))
            (ui::stat("Unchanged", ui::count(draft.same), "", StatusColour::Neutral))
        }))
        @if draft.below_cost.is_empty() {
            (ui::notice(StatusColour::Info, "No changed prefix loses more money than before on a three-minute call."))
        } @else {
            (ui::notice(StatusColour::Bad, html! { strong { "Sold below cost" } (bullets(&draft.below_cost)) }))
        }
        @if !draft.price_changes.is_empty() { (first_changes(cx, &draft.price_changes)) }
        @if !notes.is_empty() { (ui::card("Details", bullets(&notes))) }
        @if !draft.simulated.is_empty() {
            @let lines: Vec<_> = draft.simulated.iter().map(|line| ui::simulated(line)).collect();
            (ui::card("The last hour's calls at these rates", bullets(&lines)))
        }
    }
}
