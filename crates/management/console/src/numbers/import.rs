//! Imports a file of DIDs, into stock or into service.

use crate::change::ConfirmationPage;
use crate::ui::{self, Field};
use crate::{Cx, Reply, importing};
use api::{Imported, Problem};
use control::ImportTarget;
use importer::{DidImportOptions, ImportOptions};
use maud::html;
use schema::Destination;
use schema::resource::RiskyEditOptIns;

pub(super) async fn form(cx: Cx) -> Reply {
    let uses = [("stock", "Stock, to assign them later"), ("service", "Service, with a customer and destination")];
    let columns = "CSV or a workbook with the column `number`. It may have `last_number` for a range, `label`, and for \
                   numbers in service `account` and `to`.";
    let assignment = html! {
        (Field::customer(&cx, "Customer"))
        (Field::destination(&cx, "to", "Calls go to", cx.value("account")))
    };
    let headers = html! {
        (Field::text(&cx, "column", "Column with the numbers").hint("Its heading or position, if not recognised."))
        (Field::text(&cx, "skip", "Columns to skip").hint("Their headings, separated by commas."))
    };
    let fields = html! {
        (Field::file(&cx, "file", "File").required().hint(ui::prose(columns)))
        (Field::select(&cx, "into", "Put the numbers into", uses))
        (Field::country(&cx, "country", "Country").hint("For numbers without a country code."))
        (Field::text(&cx, "label", "Label").hint("For rows without one."))
        (ui::more(&cx, "Customer and destination for rows without one", assignment))
        (ui::more(&cx, "Columns", headers))
        (Field::checkbox(&cx, "overwrite", "Overwrite what customers have changed"))
    };
    cx.page("Import numbers", super::preview_form(&cx, fields))
}

pub(super) async fn submit(cx: Cx) -> Reply {
    let to = cx.destination("to")?.map(|to| to.parse::<Destination>()).transpose();
    let options = DidImportOptions {
        replace: false,
        account: cx.value("account").map(Into::into),
        to: to.map_err(|error| Problem::parameter("to", error.to_string()))?,
        country: cx.parsed("country")?,
        stock: cx.value("into") != Some("service"),
        label: cx.value("label").map(Into::into),
    };
    control::changes::numbers::check_import(&options)?;
    let mut profile = ImportOptions::default();
    let skipped = cx.value("skip").into_iter().flat_map(|headers| headers.split(','));
    let mapped = cx.value("column").map(|header| ("column", format!("{header}=number")));
    for (option, value) in skipped.map(|header| ("ignore_column", header.trim().to_owned())).chain(mapped) {
        profile.set(option, &value).map_err(|error| Problem::new(400, error.what).hint(error.hint))?;
    }
    let what = ImportTarget::Numbers(options, RiskyEditOptIns::default());
    let draft = importing::run(&cx, what.clone(), profile.clone(), false, None).await?;
    let by = ConfirmationPage::new(format!("Import {}", cx.file("file")?.name))
        .lines(vec![format!("~ numbers: {}", draft.summary)])
        .warnings(draft.warnings)
        .button("Import")
        .confirm(&cx)?;
    let Imported { revision, added, changed, .. } = importing::run(&cx, what, profile, false, Some(by)).await?;
    cx.redirect("/numbers", &format!("Imported as revision {revision}: {added} numbers added, {changed} changed."))
}
