//! Extracts a crate's public API from rustdoc JSON, one line per item.
//!
//! A line holds everything that a dependent program may rely on, so the API is compatible as long
//! as each line is still present. Additions are compatible, except to a closed list: the variants
//! of an enum, the fields of a struct that users can construct, and the required methods of a
//! trait. Such a list is part of its owner's line.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use public_api::PublicItem;
use serde_json::Value;

/// The supported format version of rustdoc JSON. Each compiler writes only one version.
pub(super) const FORMAT: u64 = 57;

/// Traits that the compiler implements by itself and that programs do not name.
const UNNAMED: [&str; 3] = ["Freeze", "StructuralPartialEq", "UnsafeUnpin"];

/// The format version of a rustdoc JSON file.
pub(super) fn format(description: &Path) -> Result<u64> {
    let description: Value = serde_json::from_str(&fs::read_to_string(description)?)?;
    let version = description["format_version"].as_u64();
    version.context("this is no description of a crate")
}

/// The lines of a crate.
pub(super) fn lines(description: &Path) -> Result<BTreeSet<String>> {
    let items = public_api::Builder::from_rustdoc_json(description)
        .omit_blanket_impls(true)
        .build()?;
    let description: Value = serde_json::from_str(&fs::read_to_string(description)?)?;
    let index = Index(&description["index"]);
    let headers = items.items().map(|item| (item.id().0, item.to_string()));
    let headers: BTreeMap<_, _> = headers
        .filter(|(id, _)| index.inner(*id).get("impl").is_some())
        .collect();
    let lines = items.items().filter_map(|item| index.line(item, &headers));
    Ok(lines.collect())
}

/// All items, by their numbers.
struct Index<'a>(&'a Value);

impl Index<'_> {
    /// An item's line, unless other lines imply it. `headers` has the header of each `impl`.
    fn line(&self, item: &PublicItem, headers: &BTreeMap<u32, String>) -> Option<String> {
        let line = item.to_string();
        let inner = self.inner(item.id().0);
        if let Some(own) = inner.get("impl") {
            let path = own["trait"]["path"].as_str()?;
            let name = path.rsplit("::").next().unwrap_or(path);
            return (!UNNAMED.contains(&name)).then_some(line);
        }
        let parent = item.parent_id().map(|id| id.0);
        if let Some((parent, of)) = parent.and_then(|id| Some((id, self.inner(id).get("impl")?))) {
            if !of["trait"].is_null() {
                // The trait fixes the method signatures, but not the associated types of this impl.
                return inner.get("assoc_type").is_some().then_some(line);
            }
            let header = headers.get(&parent).filter(|_| is_bounded(&of["generics"]));
            return Some(match header {
                Some(header) => format!("{line} in {header}"),
                None => line,
            });
        }
        Some(match self.closed_list(item.id().0) {
            Some(list) => format!("{line} = {}", list.join(" | ")),
            None => line,
        })
    }

    fn item(&self, id: u32) -> &Value {
        &self.0[id.to_string()]
    }

    fn inner(&self, id: u32) -> &Value {
        &self.item(id)["inner"]
    }

    /// The names in a list to which nothing can be added without a break.
    fn closed_list(&self, id: u32) -> Option<Vec<String>> {
        let is_open = |item: &Value| {
            let attributes = item["attrs"].as_array();
            attributes.is_some_and(|all| all.iter().any(|one| one == "non_exhaustive"))
        };
        if is_open(self.item(id)) {
            return None;
        }
        let inner = self.inner(id);
        if let Some(of) = inner.get("enum") {
            return Some(self.names(&of["variants"]));
        }
        if let Some(of) = inner.get("trait") {
            let mut names = self.names_if(&of["items"], is_asked_for);
            names.sort();
            return Some(names);
        }
        let kind = inner.get("struct").or_else(|| inner.get("variant"))?;
        let fields = ["plain", "struct"]
            .iter()
            .find_map(|form| kind["kind"].get(form))?;
        let is_complete = fields["has_stripped_fields"] == false;
        is_complete.then(|| self.names(&fields["fields"]))
    }

    fn names(&self, ids: &Value) -> Vec<String> {
        self.names_if(ids, |_| true)
    }

    fn names_if(&self, ids: &Value, is_meant: fn(&Value) -> bool) -> Vec<String> {
        let ids = ids.as_array().into_iter().flatten();
        let items = ids.map(|id| &self.0[id.to_string()]);
        let items = items.filter(|item| is_meant(&item["inner"]));
        items
            .filter_map(|item| Some(item["name"].as_str()?.to_owned()))
            .collect()
    }
}

/// Whether implementors of a trait must provide this item.
fn is_asked_for(inner: &Value) -> bool {
    let is_without = |kind: &str, default: &str| {
        inner
            .get(kind)
            .is_some_and(|item| item[default].is_null() || item[default] == false)
    };
    is_without("function", "has_body")
        || is_without("assoc_type", "type")
        || is_without("assoc_const", "value")
}

/// Whether an `impl` has bounds on its parameters.
fn is_bounded(generics: &Value) -> bool {
    let has_any = |list: &Value| list.as_array().is_some_and(|list| !list.is_empty());
    let mut parameters = generics["params"].as_array().into_iter().flatten();
    has_any(&generics["where_predicates"])
        || parameters.any(|parameter| has_any(&parameter["kind"]["type"]["bounds"]))
}
