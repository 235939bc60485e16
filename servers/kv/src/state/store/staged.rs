//! Puts an operation together from its [parts](Part).

use super::{Audience, Observer, Outcome, Store};
use crate::state::operation::{Change, Operation, Part};

const INTERRUPTED: &str = "TRYAGAIN a change of leader interrupted the write";

impl Store {
    /// Keeps a part, and applies the operation after its last one. `None` for any other change.
    ///
    /// The clock stands still between parts, so a script's write takes place when the script ran.
    pub(super) fn stage(
        &mut self,
        audience: Audience,
        change: &Change<'_>,
        observer: &mut impl Observer,
    ) -> Option<Outcome> {
        let part = match change {
            Change::Part(part) => part,
            // A leader writes only these between parts. After any other, the rest will never come.
            Change::Address { .. } | Change::Vote { .. } | Change::Forget { .. } => return None,
            _ => {
                self.staged = Vec::new();
                return None;
            }
        };
        if part.offset != self.staged.len() as u64 {
            self.staged = Vec::new();
        }
        if part.offset == self.staged.len() as u64 {
            self.staged.extend_from_slice(part.bytes);
        }
        self.news.steps = self.news.steps.saturating_add(part.bytes.len());
        let Some(checksum) = part.checksum else {
            return Some(Outcome::Done);
        };
        let whole = core::mem::take(&mut self.staged);
        Some(match Operation::decode(&whole) {
            Ok(operation) if Part::checksum_of(&whole) == checksum => {
                self.apply_for(audience, &operation, observer)
            }
            _ => Outcome::Diverted(INTERRUPTED.into()),
        })
    }
}
