//! Estimates the cost of a change to a hash. Replicas must agree on which log entries exceed the
//! budget, so these numbers are part of the log's format.
//!
//! Work is counted in the *steps* of the request [budget](crate::base::budget): one step is one
//! byte of a reply, or work that takes about as long. The estimate sees each hash as it is before
//! the log entry. Earlier changes of the same transaction are known only by the notes that they
//! left (`Estimate::note`).

use super::{Hash, HashChange};
use crate::base::budget::{ITEM, scan};
use crate::state::store::{Estimate, Footprint, is_long, total_len};

impl<'a> Estimate<'a> {
    /// Adds the work and the memory of one change to the hash at `key`.
    pub(super) fn hash(&mut self, key: &'a [u8], change: HashChange<'a>) {
        // A field that gets a very long number makes a later `HINCRBYFLOAT` in the same entry
        // expensive. `added` is `None` in a pass that keeps no notes, and the values then need no
        // check.
        let is_rewritten = match change {
            HashChange::Set { pairs, .. } => {
                self.added.is_some() && pairs.pairs().any(|(_, value)| is_long(value))
            }
            HashChange::SetNew { value, .. } => is_long(value),
            HashChange::Add { .. } | HashChange::AddDecimal { .. } | HashChange::Delete { .. } => {
                false
            }
        };
        self.note(key, |added| added.is_rewritten |= is_rewritten);

        // The number of fields that are written, and their bytes.
        let (fields, bytes) = match change {
            HashChange::Set { pairs, .. } => {
                self.charge_old_values(key, pairs.iter().step_by(2));
                (pairs.len() / 2, total_len(pairs))
            }
            HashChange::SetNew { field, value } => (1, field.len() + value.len()),
            HashChange::Add { field, .. } => (1, field.len()),
            HashChange::Delete { fields } => {
                self.charge_old_values(key, fields.iter());
                return self.spend(fields.len() * ITEM);
            }
            HashChange::AddDecimal { field, by } => {
                let hash = self.held::<Hash>(key);
                self.add_decimal(key, hash.and_then(|hash| hash.get(field)), by);
                (1, field.len())
            }
        };

        self.spend(fields * ITEM);
        // A field and its value count as two items.
        self.grow_collection(key, bytes, 2 * fields);
    }

    /// Charges for hashing the old values of `fields`. The hash keeps a running digest of its
    /// contents, from which they are subtracted when they are replaced or deleted.
    fn charge_old_values(&mut self, key: &[u8], fields: impl Iterator<Item = &'a [u8]>) {
        let Some(hash) = self.held::<Hash>(key) else {
            return;
        };

        // The lookups are only worthwhile if the hash is large and its values are long on average.
        if hash.footprint() > 64 * ITEM && scan(hash.footprint()) / ITEM > hash.len() {
            fields
                .filter_map(|field| hash.get(field))
                .for_each(|value| self.spend(scan(value.len())));
        }
    }
}
