//! Repeated requests for a lock, through the sessions of `raft-core`: each takes effect once.

use coordination_core::lock::{Mode, Owner, Stamp, Standing, Table};
use raft_core::LogIndex;
use raft_core::session::{Outcome, Request, SessionId, Sessions};

use crate::{at, ms};

/// The state machine of a replicated log: client sessions and the lock table.
#[derive(Default)]
struct Locks {
    sessions: Sessions<4, 4, 8>,
    table: Table<u8, 4>,
}

#[derive(Clone, Copy)]
enum Want {
    Acquire,
    Release,
}

impl Locks {
    /// Applies a request, and returns the token of its first response.
    fn apply(&mut self, index: u64, request: Request, want: Want) -> Option<u64> {
        self.table.handle_time(Stamp {
            term: 1,
            at: at(index),
        });
        // A session is never given to another client, so its name is the owner's.
        let owner = Owner(request.session.value());
        match self.sessions.begin(LogIndex::new(index), request) {
            Outcome::Fresh(mut place) => {
                let token = match want {
                    Want::Acquire => match self.table.acquire(0, owner, Mode::Exclusive, ms(1_000))
                    {
                        Ok(Standing::Granted(grant)) => Some(grant.token.value()),
                        _ => None,
                    },
                    Want::Release => {
                        let held = self.table.stop_waiting(0, owner);
                        held.into_iter()
                            .for_each(|token| self.table.release(token).unwrap());
                        None
                    }
                };
                place.record(&token.unwrap_or(0).to_le_bytes()).unwrap();
                token
            }
            Outcome::Repeated(answer) => {
                let token = u64::from_le_bytes(answer.try_into().unwrap());
                (token > 0).then_some(token)
            }
            _ => None,
        }
    }
}

#[test]
fn a_late_duplicate_request_takes_no_lock() {
    let mut locks = Locks::default();
    let session = locks
        .sessions
        .register(LogIndex::new(1), 7)
        .unwrap()
        .session;
    assert_eq!(session, SessionId::new(1));
    let request = |number| Request {
        session,
        nonce: 7,
        number,
        first_unacknowledged: 0,
    };
    let token = locks.apply(2, request(0), Want::Acquire);
    assert!(token.is_some());
    assert_eq!(
        locks.apply(3, request(0), Want::Acquire),
        token,
        "asked twice, granted once"
    );
    assert_eq!(locks.apply(4, request(1), Want::Release), None);
    // The network has kept a copy of the first one.
    assert_eq!(locks.apply(5, request(0), Want::Acquire), token);
    assert_eq!(
        locks.table.status(0, Owner(session.value())),
        None,
        "it stays free"
    );
}
