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

#[cfg(test)]
mod tests {
    extern crate std;

    use std::vec::Vec;

    use super::*;
    use crate::canonical::AsTheyAre;
    use crate::{Config, GroupId, Incarnation, LogIndex, Raft, Term};

    #[test]
    fn each_field_of_the_storage_state_is_in_the_form() {
        let edits: [fn(&mut StorageState); 15] = [
            |_| {},
            |storage| storage.identity.incarnation = Incarnation::new(7),
            |storage| storage.group = GroupId::new(7),
            |storage| storage.is_witness = true,
            |storage| storage.hard.term = Term::MAX,
            |storage| storage.hard.vote = Some(storage.identity),
            |storage| storage.hard_durable.0.term = Term::MAX,
            |storage| storage.log_durable.0 = LogIndex::new(7),
            |storage| storage.truncated ^= true,
            |storage| storage.full_record ^= true,
            |storage| storage.in_flight = None,
            |storage| storage.in_flight.as_mut().unwrap().hard.term = Term::MAX,
            |storage| storage.in_flight.as_mut().unwrap().log = LogIndex::new(7),
            |storage| storage.in_flight.as_mut().unwrap().covers_truncation ^= true,
            |storage| storage.in_flight.as_mut().unwrap().covers_full_record ^= true,
        ];
        let config = Config::defaults(quorum::NodeId::new(1));
        let mut raft = Raft::<_, 1>::found(config, [0; 2048], 1, clocks::Instant::ZERO).unwrap();
        let _in_flight = raft.poll_persist().unwrap().into_ticket();
        let forms = edits.map(|edit| {
            let (mut storage, mut words) = (raft.node.storage.clone(), Vec::new());
            edit(&mut storage);
            storage.canonical(&mut Form {
                names: &AsTheyAre,
                word: &mut |word| words.push(word),
            });
            words
        });
        for (position, form) in forms.iter().enumerate() {
            assert!(!forms[..position].contains(form), "edit {position}");
        }
    }
}
