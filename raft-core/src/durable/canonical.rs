//! The canonical form of the storage state, by which a model checker recognises equivalent states.
//! See [`crate::canonical`].

use super::StorageState;
use crate::canonical::Form;

impl StorageState {
    /// Writes everything except the nonce and the write counter, which only identify writes.
    pub(crate) fn canonical(&self, form: &mut Form<'_>) {
        form.identity(self.identity);
        form.group(self.group);
        form.flag(self.is_witness);
        form.hard_state(self.hard);
        form.hard_state(self.hard_durable.0);
        form.index(self.log_durable.0);
        form.flag(self.truncated);
        form.flag(self.full_record);
        form.option(self.in_flight.as_ref(), |form, in_flight| {
            form.hard_state(in_flight.hard);
            form.index(in_flight.log);
            form.flag(in_flight.covers_truncation);
            form.flag(in_flight.covers_full_record);
        });
    }
}
