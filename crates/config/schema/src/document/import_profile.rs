//! Reads the import profiles of a deck.

use super::fields::Fields;
use super::value::{Problem, Read, Value, list, text};
use crate::import_options::{BadOption, Profile};
use crate::rows::ImportProfile;

pub(super) fn profiles(deck: &mut Fields<'_, '_>) -> Option<Vec<ImportProfile>> {
    let tables = deck.tables("import")?;
    if tables.len() > ImportProfile::MAX_PER_DECK {
        let what = format!("it has more than {} import profiles", ImportProfile::MAX_PER_DECK);
        deck.wrong("import", &what, "remove those of layouts that are no longer used");
    }
    Some(tables.into_iter().map(profile).collect())
}

fn profile(mut fields: Fields<'_, '_>) -> ImportProfile {
    let headers = fields.get("headers", |value| list(value, |item| text(item).map(str::to_owned)));
    let mut profile = Profile::default();
    for &option in Profile::STORED {
        fields.get(option, |value| match Profile::is_repeatable(option) {
            true => super::value::items(value)?.into_iter().try_for_each(|item| set(&mut profile, option, item)),
            false => set(&mut profile, option, value),
        });
    }
    fields.finish();
    profile.to_stored(headers.unwrap_or_default())
}

fn set(profile: &mut Profile, option: &str, value: &Value<'_>) -> Read<()> {
    profile.set(option, text(value)?).map_err(|BadOption { what, hint }| Problem { span: value.span(), what, hint })
}
