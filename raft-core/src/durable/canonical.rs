//! The canonical form of the storage state, see [`crate::canonical`].

use super::Vault;
use crate::canonical::Form;

impl Vault {
    /// Writes everything except the nonce and the write version.
    pub(crate) fn canonical(&self, form: &mut Form<'_>) {
        form.identity(self.identity);
        form.group(self.group);
        form.flag(self.is_witness);
        form.hard(self.hard);
        form.hard(self.hard_durable.0);
        form.index(self.log_durable.0);
        form.flag(self.truncated);
        form.flag(self.beginning);
        form.option(self.outstanding.as_ref(), |form, outstanding| {
            form.hard(outstanding.hard);
            form.index(outstanding.log);
            form.flag(outstanding.covers_truncation);
            form.flag(outstanding.covers_beginning);
        });
    }
}
