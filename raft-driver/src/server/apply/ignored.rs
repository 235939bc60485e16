//! The fields that a node's program has ignored since its start, each with where that was first.
//!
//! The state's wrapper, `Typed`, keeps the list. The replica logs each item, and raises
//! [`Alarm::FieldIgnored`](crate::server::Alarm::FieldIgnored) while there is one.

use std::{fmt, mem};

use crate::server::format::codec::{Field, FieldKind};
use crate::server::prelude::*;

/// No more fields than this are listed.
const LISTED_MAX: usize = 64;

/// What had the field.
#[derive(Clone, Copy)]
pub(crate) enum Source {
    /// The command at this index.
    Command(u64),
    /// A snapshot or a backup whose last command has this index.
    Snapshot(u64),
}

/// A variant, or a field with a value, which the program does not have. Its text says what to do.
#[derive(Clone)]
pub(crate) struct Ignored {
    field: Field,
    source: Source,
}

/// Adds those fields to the list that it does not have from the same kind of source.
#[cold]
pub(crate) fn note(list: &mut Vec<Ignored>, fields: Vec<Field>, source: Source) {
    for field in fields {
        let is_same = |known: &Ignored| {
            known.field == field && mem::discriminant(&known.source) == mem::discriminant(&source)
        };
        if list.len() < LISTED_MAX && !list.iter().any(is_same) {
            list.push(Ignored { field, source });
        }
    }
}

impl fmt::Display for Ignored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let field = &self.field;
        match self.source {
            Source::Command(index) => write!(
                f,
                "this program ignores {field} in the command at index {index}, so its state may \
                 differ from that of other members; send new fields and variants only once \
                 `common_version` allows it, and call `verify` when all members read it"
            )?,
            Source::Snapshot(index) => write!(
                f,
                "this program ignores {field} in the snapshot or backup at index {index}, and its \
                 state lacks those values; stop the rollout, let the program read them, with \
                 `#[serde(alias)]` after a rename, and give this member the data again"
            )?,
        }
        f.write_str(match field.kind {
            FieldKind::Field => {
                "; to drop a field on purpose, declare it as `serde::de::IgnoredAny`"
            }
            FieldKind::Variant => {
                "; to drop a variant on purpose, make it an `alias` of the `#[serde(other)]` one"
            }
        })
    }
}
