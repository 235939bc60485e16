//! The forwarded requests of one client, and which of them may be sent again. It does no I/O.
//!
//! A request is sent again only if it has had no effect and no later one can have had any. So each
//! write takes effect at most once, and in the client's order.
//!
//! The client's `Forwarder` pushes requests, and its `Link` to the leader calls `send` and
//! `handle_reply`. A *refusal* is an error such as `MOVED`, which proves that the request had no
//! effect. It stays hidden from the client, and the request waits for the next connection. All
//! other replies go to the client's *outbox*, its ordered reply buffer.

use std::collections::VecDeque;
use std::rc::Rc;

use resp::Protocol;
use resp::reply::ReplyError;

use crate::base::outbox::{Outbox, ReplyHandle};
use crate::base::watch::Instant;

/// The last line from a node that shuts down: it has taken none of the unanswered requests.
pub(crate) const FAREWELL: &[u8] = b"-CLOSING no further request was taken\r\n";
/// The error for a write that was in flight when the connection broke.
const UNCERTAIN: &str =
    "UNCERTAIN the leader's answer was lost; the write may or may not take place";
/// The error for a request that had no effect, but that this node cannot safely repeat.
const TRY_AGAIN: &str = "TRYAGAIN the leader was lost; the request had no effect";

/// What a request does, as far as repeating it is concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// It changes no key.
    Read,
    /// `XREAD BLOCK … $`: a repetition would skip the entries that came in between.
    Tail,
    /// `WATCH`, which holds only as long as its connection to the leader.
    Watch,
    /// It may change keys.
    Write,
    /// A blocking pop, whose item would be lost if its client has gone.
    Pop,
    /// A transaction that relies on a `WATCH` of the current connection.
    Guarded,
}

/// One request of a client, as the leader gets it.
#[derive(Debug)]
pub(crate) struct Request {
    bytes: Vec<u8>,
    kind: Kind,
    protocol: Protocol,
    /// The number of replies that precede the one for the client, such as those to `MULTI`.
    preamble: usize,
    /// A prefix to strip from the reply: the array header of a transaction around a script.
    wrapping: &'static [u8],
    /// The request is a script whose own reply may be any error, so no error counts as a refusal.
    is_opaque: bool,
    /// The request may wait at the leader, as `BLPOP` and `WAIT` do.
    pub(crate) is_blocking: bool,
    /// When a blocking request times out.
    pub(crate) deadline: Option<Instant>,
    /// The request has been tried before.
    pub(super) is_repeated: bool,
}

impl Request {
    pub(crate) fn new(bytes: Vec<u8>, kind: Kind, protocol: Protocol) -> Self {
        Self {
            bytes,
            kind,
            protocol,
            preamble: 0,
            wrapping: b"",
            is_opaque: false,
            is_blocking: false,
            deadline: None,
            is_repeated: false,
        }
    }

    /// Wraps `count` encoded commands in `MULTI` and `EXEC`. The client gets only the reply to
    /// `EXEC`.
    pub(crate) fn transaction(bytes: &[u8], count: usize, kind: Kind, protocol: Protocol) -> Self {
        let bytes = [b"MULTI\r\n", bytes, b"EXEC\r\n"].concat();
        Self {
            preamble: 1 + count,
            ..Self::new(bytes, kind, protocol)
        }
    }

    /// A request that runs a script.
    ///
    /// A script can write and then return any error, even `MOVED`. So it is wrapped in a
    /// transaction, where its reply is nested and cannot be mistaken for a refusal. That `EXEC`
    /// would end a watch, so the script of a watching client is marked opaque instead.
    pub(crate) fn script(bytes: &[u8], kind: Kind, protocol: Protocol, watch: Watch) -> Self {
        if watch != Watch::None {
            return Self {
                is_opaque: true,
                ..Self::new(bytes.to_vec(), kind, protocol)
            };
        }
        Self {
            wrapping: b"*1\r\n",
            ..Self::transaction(bytes, 1, kind, protocol)
        }
    }

    fn may_write(&self) -> bool {
        matches!(self.kind, Kind::Write | Kind::Pop | Kind::Guarded)
    }

    /// Whether the reply says that the request had no effect, and that a leader would serve it.
    pub(super) fn is_refused_by(&self, reply: &[u8]) -> bool {
        const REFUSALS: [&[u8]; 4] = [
            b"-MOVED ",
            b"-CLUSTERDOWN ",
            b"-TRYAGAIN this node is ending",
            b"-TRYAGAIN this node lost the leadership",
        ];
        !self.is_opaque && REFUSALS.iter().any(|start| reply.starts_with(start))
    }
}

/// The state of the client's forwarded `WATCH` commands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Watch {
    /// The client watches no key at the leader.
    #[default]
    None,
    /// No `WATCH` has been answered yet.
    Asked,
    /// Every `WATCH` so far holds on the current connection.
    Held,
    /// A `WATCH` failed, or its connection is gone.
    Lost,
}

/// The unanswered requests of one client, and the state of their connection to the leader.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The unanswered requests in the client's order: first those that the node has refused, then
    /// those in flight, then those not sent yet.
    requests: VecDeque<(Request, ReplyHandle)>,
    connection: Connection,
    pub(super) watch: Watch,
    /// The last request is a pop whose connection is being closed.
    is_pop_abandoned: bool,
}

/// The state of the current connection.
#[derive(Debug, Default)]
struct Connection {
    /// The number of requests at the front of the queue that the node has refused.
    refused: usize,
    /// For each request in flight, how many replies still precede its own.
    in_flight: VecDeque<usize>,
    /// A command of the first transaction in flight was refused.
    is_aborted: bool,
    /// The reply that redirected a command of that transaction to another shard.
    moved: Option<Vec<u8>>,
    /// The RESP version that was last selected on the connection.
    protocol: Protocol,
    /// An `UNWATCH` has to precede the next request.
    needs_unwatch: bool,
}

impl Queue {
    /// Queues a request, and reserves the slot for its reply in `outbox`.
    pub(super) fn push(&mut self, request: Request, outbox: &Rc<Outbox>) {
        if request.kind == Kind::Watch && self.watch == Watch::None {
            self.watch = Watch::Asked;
        }
        let reply_to = ReplyHandle::reserve(outbox, request.bytes.len(), request.protocol);
        if request.is_repeated && request.kind == Kind::Tail {
            reply_to.refuse(TRY_AGAIN);
        } else {
            self.requests.push_back((request, reply_to));
        }
    }

    pub(super) fn len(&self) -> usize {
        self.requests.len()
    }

    pub(super) fn in_flight(&self) -> usize {
        self.connection.in_flight.len()
    }

    /// Whether the node has refused a request. It is sent no further requests then.
    pub(super) fn is_refused(&self) -> bool {
        self.connection.refused > 0
    }

    /// The request that blocks. It is always the last.
    pub(super) fn blocking(&self) -> Option<&Request> {
        let (request, _) = self.requests.back()?;
        request.is_blocking.then_some(request)
    }

    /// Gives up a blocking pop, because the client's connection is closing. An unsent pop is
    /// dropped. The reply to one in flight is passed on only if it is not null.
    pub(super) fn abandon_pop(&mut self) {
        self.is_pop_abandoned = self
            .blocking()
            .is_some_and(|request| request.kind == Kind::Pop);
        let is_unsent = self.len() > self.connection.refused + self.in_flight();
        if let Some((_, reply_to)) = self
            .requests
            .pop_back_if(|_| self.is_pop_abandoned && is_unsent)
        {
            reply_to.fill(|_| {});
        }
    }

    /// Ends the watch before the next request. The queue must be empty.
    pub(super) fn unwatch(&mut self) {
        self.connection.needs_unwatch |= core::mem::take(&mut self.watch) != Watch::None;
    }

    /// Appends the unsent requests to `out`, and counts them as in flight.
    pub(super) fn send(&mut self, out: &mut Vec<u8>) {
        if self.is_refused() {
            return;
        }

        let connection = &mut self.connection;
        for (request, _) in self.requests.range(connection.in_flight.len()..) {
            let mut preamble = request.preamble;
            if core::mem::take(&mut connection.needs_unwatch) {
                out.extend(b"UNWATCH\r\n");
                preamble += 1;
            }
            // Replies are passed on as they are, so the leader must use the client's RESP version.
            if core::mem::replace(&mut connection.protocol, request.protocol) != request.protocol {
                out.extend(format!("HELLO {}\r\n", request.protocol.number()).bytes());
                preamble += 1;
            }
            out.extend(&request.bytes);
            connection.in_flight.push_back(preamble);
        }
    }

    /// Notes that the next reply redirects to another shard, so it is for the client and no
    /// refusal.
    pub(super) fn expect_moved(&mut self, reply: &[u8]) {
        self.connection.moved = Some(reply.to_vec());
    }

    /// Handles the node's next reply. After an error the connection has to be closed.
    pub(super) fn handle_reply(&mut self, reply: &[u8]) -> Result<(), ReplyError> {
        let connection = &mut self.connection;
        let (request, _) = self.requests.get(connection.refused).ok_or(ReplyError)?;

        // The node has taken none of the requests in flight, so they count as unsent. The next line
        // then returns the error that closes the connection.
        if reply == FAREWELL && !request.is_opaque {
            connection.in_flight.clear();
        }
        let preamble = connection.in_flight.front_mut().ok_or(ReplyError)?;
        let is_refusal = connection.moved.is_none() && request.is_refused_by(reply);

        // The client does not see the replies of the preamble, such as `QUEUED`.
        if *preamble > 0 {
            *preamble -= 1;
            connection.is_aborted |= is_refusal;
            return Ok(());
        }

        connection.in_flight.pop_front();
        let is_aborted = core::mem::take(&mut connection.is_aborted);
        let moved = connection.moved.take();
        let reply = moved.as_deref().unwrap_or(reply);
        // A refused request stays queued for the next connection. So does a transaction that was
        // aborted because one of its commands was refused.
        if is_refusal || (is_aborted && reply.starts_with(b"-EXECABORT ")) {
            connection.refused += 1;
            return Ok(());
        }

        // This request has overtaken the refused ones. Repeating them would break the client's
        // order.
        for _ in 0..core::mem::take(&mut connection.refused) {
            self.fail_first(TRY_AGAIN);
        }
        self.answer_first(reply);
        Ok(())
    }

    /// Handles the loss of the connection. Requests that cannot be repeated safely are answered
    /// now, and the others stay queued for the next connection.
    pub(super) fn handle_closed(&mut self) {
        let Connection {
            refused, in_flight, ..
        } = core::mem::take(&mut self.connection);
        if self.watch == Watch::Held {
            self.watch = Watch::Lost;
        }

        let sent = refused + in_flight.len();
        let is_uncertain = |index: &usize| self.requests[*index].0.may_write();
        // The index of the last write that was in flight. No request before it may be repeated.
        let last_uncertain = (refused..sent).rfind(is_uncertain);
        for (index, (mut request, reply_to)) in
            core::mem::take(&mut self.requests).into_iter().enumerate()
        {
            request.is_repeated |= index < sent;
            if (refused..sent).contains(&index) && request.may_write() {
                // The write was in flight, so it may have taken effect.
                reply_to.refuse(UNCERTAIN);
            } else if request.kind == Kind::Guarded {
                // The watch ended with the connection, so `EXEC` fails as if a key had changed.
                reply_to.try_again(None);
            } else if Some(index) < last_uncertain || (index < sent && request.kind == Kind::Tail) {
                // A repetition would run after a later write, or would skip entries of a stream.
                if request.kind == Kind::Watch {
                    self.watch = Watch::Lost;
                }
                reply_to.refuse(TRY_AGAIN);
            } else {
                self.requests.push_back((request, reply_to));
            }
        }
    }

    /// Answers all requests with an error. None may be in flight.
    pub(super) fn fail(&mut self, error: &str) {
        (0..self.len()).for_each(|_| self.fail_first(error));
    }

    fn fail_first(&mut self, error: &str) {
        self.answer_first(format!("-{error}\r\n").as_bytes());
    }

    /// Removes the first request, and passes `reply` to its client.
    fn answer_first(&mut self, reply: &[u8]) {
        let Some((request, reply_to)) = self.requests.pop_front() else {
            return;
        };
        if request.kind == Kind::Watch {
            let holds = reply == b"+OK\r\n" && self.watch != Watch::Lost;
            self.watch = if holds { Watch::Held } else { Watch::Lost };
        }

        // The null reply (RESP2 or RESP3) to an abandoned pop is dropped, because the client
        // expects none before its timeout.
        let reply = match reply {
            b"*-1\r\n" | b"_\r\n" if self.is_pop_abandoned && request.kind == Kind::Pop => &[],
            _ => reply.trim_prefix(request.wrapping),
        };
        reply_to.fill(|encoder| encoder.encoded(reply));
    }
}

#[cfg(test)]
mod tests {
    use core::task::{Context, Poll, Waker};

    use super::Kind::{Guarded, Read, Tail, Write};
    use super::*;

    const MOVED: &str = "-MOVED 0 a:1";

    /// Sends requests `0`, `1`, …, handles `replies`, and loses the connection. Returns the first
    /// word of each reply to the client, a `|`, and the bytes for the next connection; and the
    /// state of the watch.
    fn play(kinds: &[Kind], replies: &[&str]) -> (String, Watch) {
        let mut queue = Queue::default();
        let outbox = Rc::<Outbox>::default();
        for (kind, name) in kinds.iter().zip(b'0'..) {
            let request = match kind {
                Guarded => Request::transaction(&[name], 1, Guarded, Protocol::Resp2),
                _ => Request::new(vec![name], *kind, Protocol::Resp2),
            };
            queue.push(request, &outbox);
        }

        queue.send(&mut Vec::new());
        for reply in replies {
            let line = format!("{reply}\r\n").into_bytes();
            assert_eq!(queue.handle_reply(&line).is_err(), line == FAREWELL);
        }
        queue.handle_closed();

        let mut received = String::new();
        let _ = outbox.poll_send(&mut Context::from_waker(Waker::noop()), |_, bytes| {
            for line in str::from_utf8(bytes).unwrap().lines() {
                received.extend([line.split(' ').next().unwrap(), " "]);
            }
            Poll::Ready(Ok(bytes.len()))
        });
        let mut again = Vec::new();
        queue.send(&mut again);
        (format!("{received}|{}", again.escape_ascii()), queue.watch)
    }

    #[test]
    fn a_request_is_repeated_only_if_neither_it_nor_a_later_one_had_an_effect() {
        let farewell = str::from_utf8(FAREWELL).unwrap().trim_end();
        for (kinds, replies, expected) in [
            (
                &[Write, Write, Read][..],
                &[":1", MOVED, MOVED][..],
                ":1 |12",
            ),
            (&[Write, Write], &[":1", farewell], ":1 |1"),
            (&[Write, Write], &[MOVED, ":1"], "-TRYAGAIN :1 |"),
            (&[Write, Write], &[MOVED], "-TRYAGAIN -UNCERTAIN |"),
            (&[Read, Write, Read], &[], "-TRYAGAIN -UNCERTAIN |2"),
            (&[Read], &["-TRYAGAIN this node has no room"], "-TRYAGAIN |"),
            (&[Tail], &[MOVED], "-TRYAGAIN |"),
            (&[Guarded, Read], &["+OK", MOVED, "-EXECABORT a"], "*-1 |1"),
            (
                &[Guarded],
                &["+OK", "-ERR a", "-EXECABORT a"],
                "-EXECABORT |",
            ),
            (&[Guarded], &["+OK", "+QUEUED"], "-UNCERTAIN |"),
        ] {
            assert_eq!(play(kinds, replies).0, expected, "{kinds:?} {replies:?}");
        }
    }

    #[test]
    fn a_watch_does_not_outlive_its_connection() {
        assert_eq!(play(&[Kind::Watch], &["+OK"]).1, Watch::Lost);
        assert_eq!(play(&[Kind::Watch, Write], &[]).1, Watch::Lost);
        assert_eq!(play(&[Kind::Watch], &[MOVED]), ("|0".into(), Watch::Asked));
    }
}
