//! Reads a rate sheet with the import profiles of its deck, and stores the options that it was read with.

use super::{ImportImpactEstimator, ParsedImportRows};
use crate::Upload;
use api::{ImportColumn, ImportOption, ImportPreview, ImportQuestion, Imported, Problem};
use importer::{
    DeletedPrefixPolicy, FilePreview, ImportQuestionAnswer, PreviewQuestion, RateList, RateOptions, Rates, ReadOptions,
};
use primitives::clock::Wall;
use schema::{Change, Deck, ImportProfile, Row};
use std::path::Path;
use std::sync::Arc;

pub(super) fn read(
    deck: &str,
    is_preview: bool,
    (file, how): (&Path, ReadOptions),
    upload: Upload,
    weigher: &ImportImpactEstimator<'_>,
) -> Result<(ParsedImportRows, Imported), Problem> {
    let tables = weigher.view.tables();
    let head = tables.decks().get(deck).map(|deck| &*deck.head);
    let stored = head.and_then(|head| head.import.clone()).unwrap_or_default();
    let (deck, replace, now) = (deck.into(), weigher.replace, supervise::now().wall);
    let options = RateOptions {
        deck,
        from: None,
        replace,
        dates: None,
        decimal: None,
        deleted: DeletedPrefixPolicy::Closed,
        now,
    };
    let mut reader = Rates::new(file, options).with(ReadOptions { stored, ..how }).with_tables(tables);
    upload.feed(|bytes| {
        reader.feed(bytes);
        reader.has_failed()
    })?;
    let (list, preview) = reader.finish_with_preview();
    let list = list.map(|list| if weigher.withheld.has("destination") { list.without_names() } else { list });
    // The upload may have taken a while, and calls were priced with the old rates meanwhile.
    let list = list.map(|list| list.at(start_of_undated(supervise::now().wall), weigher.kept_since));
    // The deck's other rates are deleted without being listed.
    let staged = |list: RateList| ParsedImportRows::Rates(list.into(), None);
    let (rows, mut answer, refusal) = match weigher.weigh(list, staged, true) {
        Ok((rows, answer)) => (rows, answer, None),
        Err(problem) if is_preview => (ParsedImportRows::Nothing, Imported::default(), Some(problem)),
        Err(problem) => return Err(problem),
    };
    let changed =
        head.filter(|_| refusal.is_none()).and_then(|head| remember(head, &preview.profile, &mut answer, weigher));
    let option = |(option, value): &(String, String)| ImportOption {
        option: option.clone(),
        value: value.clone(),
        ..ImportOption::default()
    };
    answer.profile = preview.profile.options.iter().map(option).collect();
    answer.profile_changed = changed.is_some();
    answer.preview = is_preview.then(|| shown(preview, refusal));
    let rows = match (rows, changed.filter(|_| !weigher.dry_run)) {
        (ParsedImportRows::Rates(list, _), deck) => ParsedImportRows::Rates(list, deck),
        (_, Some(deck)) => ParsedImportRows::Change(Change { put: vec![Row::Deck(deck)], delete: Vec::new() }),
        (rows, None) => rows,
    };
    Ok((rows, answer))
}

/// When rates without a date begin. The odd millisecond tells this date from one that the sheet gives; see
/// `Tables::addressed`. It is rounded down, or else a preview in the same millisecond would still see the old rates.
const fn start_of_undated(now: Wall) -> Wall {
    Wall((now.0 - 1) | 1)
}

/// The deck's row with this profile; `None` if the row stays as it is.
fn remember(
    head: &Deck,
    profile: &ImportProfile,
    answer: &mut Imported,
    weigher: &ImportImpactEstimator<'_>,
) -> Option<Arc<Deck>> {
    let stored = head.import.as_deref().unwrap_or_default();
    let profiles = profile.added_to(stored);
    let has_options = profiles.iter().chain(stored).any(|profile| !profile.options.is_empty());
    // Headers alone are not worth a revision.
    if profiles == stored || !has_options && answer.added + answer.changed + answer.removed == 0 {
        return None;
    }
    let deck = Arc::new(Deck { import: Some(profiles), ..head.clone() });
    // An older node may know profiles, but not each of their options.
    if weigher.withheld.has("import") || weigher.withheld.check([&Row::Deck(Arc::clone(&deck))], None).is_err() {
        let warning = "import options are not stored until all nodes are upgraded";
        answer.warnings.extend(has_options.then(|| warning.to_owned()));
        return None;
    }
    Some(deck)
}

/// Converts a preview. `refusal` is the error that the import would have ended with.
fn shown(preview: FilePreview, refusal: Option<Problem>) -> ImportPreview {
    let FilePreview { columns, rows, fields, questions, profile: _ } = preview;
    let option = |ImportQuestionAnswer { option, value, input, is_proposed }| ImportOption {
        option: option.to_owned(),
        value,
        input: input.map(str::to_owned),
        proposed: is_proposed,
    };
    let question = |PreviewQuestion { error, answers }| ImportQuestion {
        problem: Problem::of_tables(&[error]),
        answers: answers.into_iter().map(option).collect(),
    };
    let mut questions: Vec<ImportQuestion> = questions.into_iter().map(question).collect();
    if questions.is_empty() {
        // The file is readable, but may not fit the deck.
        questions.extend(refusal.map(|problem| ImportQuestion { problem, answers: Vec::new() }));
    }
    let column = |(header, field): (String, Option<&str>)| ImportColumn { header, field: field.map(str::to_owned) };
    let columns = columns.into_iter().map(column).collect();
    ImportPreview { columns, rows, fields: fields.into_iter().map(str::to_owned).collect(), questions }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undated_rates_are_in_effect_for_a_preview_in_the_same_millisecond() {
        assert_eq!([1000, 1001, 1002].map(|now| start_of_undated(Wall(now)).0), [999, 1001, 1001]);
    }
}
