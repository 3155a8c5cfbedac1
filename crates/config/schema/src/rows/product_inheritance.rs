//! The keys of an account that relate it to its product.

use super::Name;
use crate::column::fields::FieldReader;
use crate::column::syntax::{TEXT_SYNTAX, name_of};
use crate::column::table::table;
use serde::{Deserialize, Serialize};

table! {
    /// An account's product, and the keys that the account does not take from it.
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct ProductInheritance {
        /// The [product](../billing/products.md) that supplies the keys which the account does not set.
        name: Name = name_of("product").field().key("product").since(26),
        /// Keys, fees and bundles that are not taken from the product, such as `["credit_limit", "fee.numbers"]`.
        unset: Vec<Name> = TEXT_SYNTAX
            .called("keys")
            .set()
            .convert(require_product, Vec::clone)
            .or(Vec::new())
            .unset("none")
            .since(26)
            .provider_only(),
        /// Read-only: the keys that the account sets itself, among those that a product can set.
        overrides: Vec<Name> = TEXT_SYNTAX.called("keys").set().unset("none").since(26).provider_only(),
    }
}

fn require_product(paths: Vec<Name>, fields: &FieldReader<'_, '_>) -> Option<Vec<Name>> {
    if !fields.has("product") && !paths.is_empty() {
        fields.wrong("unset", "the account has `unset` and no `product`", "remove `unset`");
    }
    Some(paths)
}
