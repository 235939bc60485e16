//! Looks up the names of peers, and stands in for a name server that fails or lags.
//!
//! Answers are not cached: every dial asks again, so a peer that has moved is found at once. Only
//! when no answer comes does the caller get the address at which it last verified the peer.

use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};
use std::{io, slice, thread};

use crate::sorted::SortedMap;

/// How long an answer that came too late for its own dial is kept for the next one.
const LATE_ANSWER_AGE_MAX: Duration = Duration::from_secs(10);

/// Where to dial a name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Addresses {
    /// The name server's answer, or the address itself if the name is numeric.
    Resolved(Vec<SocketAddr>),
    /// There is no answer, and the peer was last verified here. Another machine may have this
    /// address by now, so send no secret before the peer is verified again.
    Remembered(SocketAddr),
}

impl Addresses {
    /// The addresses, in the order in which to dial them.
    pub fn as_slice(&self) -> &[SocketAddr] {
        match self {
            Self::Resolved(addresses) => addresses,
            Self::Remembered(address) => slice::from_ref(address),
        }
    }
}

/// Looks up names without blocking, and remembers where each peer was verified. Clones share that.
///
/// A name has one lookup at a time, on a thread of its own. Names are never dropped, so use it for
/// the addresses of members, and not for text that clients choose.
#[derive(Clone, Debug, Default)]
pub struct Resolver(Arc<Mutex<SortedMap<String, Name>>>);

impl Resolver {
    /// How long a lookup is waited for if an address is remembered.
    pub(crate) const LOOKUP_WAIT: Duration = Duration::from_millis(50);

    /// Reports that the peer `name` has proved its identity at `address`.
    pub fn remember(&self, name: &str, address: SocketAddr) {
        self.names().entry(name.to_owned()).or_default().verified = Some(address);
    }

    /// Reports that `address` has not passed as the peer `name`.
    pub fn forget(&self, name: &str, address: SocketAddr) {
        if let Some(state) = self.names().get_mut(name) {
            state.verified.take_if(|verified| *verified == address);
        }
    }

    /// The addresses for a dial that has waited since `asked`. While it is pending, call it again
    /// when `waker` is woken, and after `LOOKUP_WAIT`.
    pub(crate) fn poll(
        &self,
        now: Instant,
        name: &str,
        asked: Instant,
        waker: &Waker,
    ) -> Poll<io::Result<Addresses>> {
        if let Ok(address) = name.parse() {
            return Poll::Ready(Ok(Addresses::Resolved(vec![address])));
        }
        let mut names = self.names();
        let state = names.entry(name.to_owned()).or_default();
        state.poll(now, asked, waker, || self.spawn_lookup(name.to_owned()))
    }

    fn spawn_lookup(&self, name: String) -> io::Result<()> {
        let resolver = self.clone();
        let look_up = move || {
            let found = name.to_socket_addrs().map(Iterator::collect);
            let mut names = resolver.names();
            let state = names.entry(name).or_default();
            let waiting = state.handle_answer(Instant::now(), found);
            drop(names);
            waiting.into_iter().for_each(Waker::wake);
        };
        let spawned = thread::Builder::new().name("resolve".into()).spawn(look_up);
        spawned.map(drop)
    }

    fn names(&self) -> MutexGuard<'_, SortedMap<String, Name>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// All that is known about one name. It does no I/O.
#[derive(Debug, Default)]
struct Name {
    verified: Option<SocketAddr>,
    /// When the running lookup began.
    lookup_began: Option<Instant>,
    /// The dials that wait for that lookup.
    waiting: Vec<Waker>,
    /// When the latest lookup ended, and its result.
    answer: Option<(Instant, io::Result<Vec<SocketAddr>>)>,
    /// Whether `answer` has addresses that no dial has got yet.
    is_unused: bool,
}

impl Name {
    fn poll(
        &mut self,
        now: Instant,
        asked: Instant,
        waker: &Waker,
        start_lookup: impl FnOnce() -> io::Result<()>,
    ) -> Poll<io::Result<Addresses>> {
        let remembered = self.verified.map(Addresses::Remembered);
        if let Some((at, found)) = &self.answer
            && (*at >= asked || (self.is_unused && now < *at + LATE_ANSWER_AGE_MAX))
        {
            self.is_unused = false;
            return Poll::Ready(match found {
                Ok(addresses) => Ok(Addresses::Resolved(addresses.clone())),
                Err(error) => {
                    remembered.ok_or_else(|| io::Error::new(error.kind(), error.to_string()))
                }
            });
        }

        if self.lookup_began.is_none()
            && let Err(error) = start_lookup()
        {
            return Poll::Ready(remembered.ok_or(error));
        }
        let began = *self.lookup_began.get_or_insert(now);
        if let Some(remembered) = remembered
            && now >= began + Resolver::LOOKUP_WAIT
        {
            return Poll::Ready(Ok(remembered));
        }

        if !self.waiting.iter().any(|known| known.will_wake(waker)) {
            self.waiting.push(waker.clone());
        }
        Poll::Pending
    }

    /// Ends the lookup, and returns the dials to wake.
    fn handle_answer(&mut self, now: Instant, found: io::Result<Vec<SocketAddr>>) -> Vec<Waker> {
        self.lookup_began = None;
        self.is_unused = found.is_ok();
        if let Ok(addresses) = &found {
            // The peer has moved, so no further dial should wait at its old address.
            self.verified.take_if(|old| !addresses.contains(old));
        }
        self.answer = Some((now, found));
        std::mem::take(&mut self.waiting)
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use super::*;

    const OLD: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1);
    const NEW: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 2);
    const REMEMBERED: Poll<Option<Addresses>> = Poll::Ready(Some(Addresses::Remembered(OLD)));

    /// A name that was verified at `OLD`. Times are in milliseconds.
    struct Lab {
        name: Name,
        start: Instant,
        lookups: u32,
    }

    impl Lab {
        fn new() -> Self {
            Self {
                name: Name {
                    verified: Some(OLD),
                    ..Name::default()
                },
                start: Instant::now(),
                lookups: 0,
            }
        }

        fn poll(&mut self, now: u64, asked: u64) -> Poll<Option<Addresses>> {
            let [now, asked] = [now, asked].map(|time| self.start + Duration::from_millis(time));
            let polled = self.name.poll(now, asked, Waker::noop(), || {
                self.lookups += 1;
                Ok(())
            });
            polled.map(Result::ok)
        }

        fn answer(&mut self, now: u64, found: io::Result<Vec<SocketAddr>>) {
            let now = self.start + Duration::from_millis(now);
            assert!(!self.name.handle_answer(now, found).is_empty());
        }
    }

    fn resolved() -> Poll<Option<Addresses>> {
        Poll::Ready(Some(Addresses::Resolved(vec![NEW])))
    }

    #[test]
    fn an_answer_serves_all_waiting_dials_and_is_not_cached() {
        let mut lab = Lab::new();
        assert!(lab.poll(0, 0).is_pending() && lab.poll(1, 1).is_pending());
        lab.answer(2, Ok(vec![NEW]));
        assert_eq!([lab.poll(3, 0), lab.poll(3, 1)], [resolved(), resolved()]);
        assert!(lab.poll(4, 4).is_pending());
        assert_eq!(lab.lookups, 2);
    }

    /// loom reports a deadlock if a dial sleeps through the answer.
    #[test]
    fn every_dial_gets_an_answer_in_any_interleaving() {
        use loom::sync::{Condvar, Mutex};

        #[derive(Default)]
        struct Signal(Mutex<bool>, Condvar);

        impl std::task::Wake for Signal {
            fn wake(self: Arc<Self>) {
                *self.0.lock().unwrap() = true;
                self.1.notify_one();
            }
        }

        fn dial(name: &Arc<Mutex<Name>>, now: Instant) {
            let signal = Arc::new(Signal::default());
            let waker = Waker::from(Arc::clone(&signal));
            let start_lookup = || {
                let name = Arc::clone(name);
                loom::thread::spawn(move || {
                    let waiting = name.lock().unwrap().handle_answer(now, Ok(vec![NEW]));
                    waiting.into_iter().for_each(Waker::wake);
                });
                Ok(())
            };
            let poll = || name.lock().unwrap().poll(now, now, &waker, start_lookup);
            if poll().is_pending() {
                let mut is_woken = signal.0.lock().unwrap();
                while !*is_woken {
                    is_woken = signal.1.wait(is_woken).unwrap();
                }
            }
            assert_eq!(poll().map(Result::ok), resolved());
        }

        let now = Instant::now();
        loom::model(move || {
            let name = Arc::new(Mutex::new(Name::default()));
            let shared = Arc::clone(&name);
            loom::thread::spawn(move || dial(&shared, now));
            dial(&name, now);
        });
    }

    #[test]
    fn a_failed_lookup_gives_the_verified_address() {
        let mut lab = Lab::new();
        assert!(lab.poll(0, 0).is_pending());
        lab.answer(1, Err(io::ErrorKind::NotFound.into()));
        assert_eq!(lab.poll(1, 0), REMEMBERED);
        lab.name.verified = None;
        assert_eq!(lab.poll(1, 0), Poll::Ready(None));
    }

    #[test]
    fn a_late_answer_serves_the_next_dial_unless_it_is_old() {
        for (next_dial, expected) in [(2000, resolved()), (60_000, Poll::Pending)] {
            let mut lab = Lab::new();
            assert!(lab.poll(0, 0).is_pending());
            assert_eq!([lab.poll(50, 0), lab.poll(60, 60)], [REMEMBERED; 2]);
            assert_eq!(lab.lookups, 1);
            lab.answer(1500, Ok(vec![NEW]));
            assert_eq!(lab.name.verified, None);
            assert_eq!(lab.poll(next_dial, next_dial), expected);
        }
    }
}
