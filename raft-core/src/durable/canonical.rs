//! The canonical form of the storage state, see [`crate::canonical`].

use super::StorageState;
use crate::canonical::Form;

impl StorageState {
    /// Writes everything except the nonce and the write version.
    pub(crate) fn canonical(&self, form: &mut Form<'_>) {
        form.identity(self.identity);
        form.group(self.group);
        form.flag(self.is_witness);
        form.hard(self.hard);
        form.hard(self.hard_durable.0);
        form.index(self.log_durable.0);
        form.flag(self.truncated);
        form.flag(self.full_record);
        form.option(self.outstanding.as_ref(), |form, outstanding| {
            form.hard(outstanding.hard);
            form.index(outstanding.log);
            form.flag(outstanding.covers_truncation);
            form.flag(outstanding.covers_full_record);
        });
    }
}
