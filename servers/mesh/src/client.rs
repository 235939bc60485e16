//! One client's connection: it executes all received requests, waits for one sync, and replies to
//! all.

use core::time::Duration;
use std::io;

use hashring::Key;
use resp::Protocol;
use resp::decode::{Decoder, Limits, Request};
use resp::encode::Encoder;
use server_kit::port::Ticket;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::select;
use tokio::time::{Instant, sleep, timeout_at};

use crate::command::{self, REPLY_LEN_MAX, Shape, TOO_LARGE};
use crate::frame::Record;
use crate::node::Outcome;
use crate::scan;
use crate::server::Server;
use crate::session::Session;
use crate::value::Answer;

/// How long a client may take to give the password.
const AUTH_TIME_MAX: Duration = Duration::from_secs(10);
/// After a request has waited this long, it is dropped if its client closes the connection.
const LONG_WAIT: Duration = Duration::from_millis(250);
/// How long the owner of a key may take.
const FORWARD_TIME_MAX: Duration = Duration::from_secs(5);
/// A batch ends after this many requests, or when its replies reach `REPLY_BYTES_MAX`.
const REQUESTS_MAX: usize = 1024;
const REPLY_BYTES_MAX: usize = 1 << 20;
const READ_LEN: usize = 16 << 10;
/// Less input is hardly several requests.
const PIPELINE_LEN_MIN: usize = 256;

/// The requests that are carried out and not answered yet.
#[derive(Default)]
struct Batch {
    shapes: Vec<Shape>,
    outcomes: Vec<Outcome>,
    reply_bytes: usize,
    /// Whether it has passed a barrier.
    has_waited: bool,
}

impl Batch {
    fn is_full(&self) -> bool {
        self.shapes.len() >= REQUESTS_MAX || self.reply_bytes >= REPLY_BYTES_MAX
    }

    fn refuse(&mut self, why: String) {
        self.outcomes.push(Outcome::Here(Answer::Error(why)));
        self.shapes.push(Shape::One);
    }

    /// Waits for a barrier, and for room in the journal's next batch.
    async fn prepare(&mut self, server: &Server, protocol: &mut Protocol, output: &mut Vec<u8>) {
        loop {
            if !core::mem::replace(&mut self.has_waited, true) {
                server.barrier().await;
            }
            if !server.node.borrow().is_batch_full() {
                return;
            }
            match self.shapes.is_empty() {
                true => server.next_sync().await,
                // The next operation may go to another node, and must not overtake these.
                false => self.finish(server, protocol, output).await,
            }
        }
    }

    fn run(&mut self, server: &Server, request: Request<'_>) {
        let (node, first) = (&mut server.node.borrow_mut(), self.outcomes.len());
        self.shapes.push(command::run(
            node,
            &server.peers,
            request,
            &mut self.outcomes,
        ));
        self.reply_bytes += self.outcomes[first..]
            .iter()
            .map(Outcome::bytes)
            .sum::<usize>();
    }

    /// Waits until the replies may be sent, and appends them.
    async fn finish(&mut self, server: &Server, protocol: &mut Protocol, output: &mut Vec<u8>) {
        server.release();
        let mut answers = collect(&mut self.outcomes).await.into_iter();
        server.synced().await;
        for shape in self.shapes.drain(..) {
            if let Shape::Hello(Some(wanted)) = shape {
                *protocol = wanted;
            }
            reply(&mut Encoder::new(output, *protocol), shape, &mut answers);
        }
        (self.reply_bytes, self.has_waited) = (0, false);
    }
}

/// Serves a client until it leaves or breaks the protocol. Until it has sent a request, and has
/// given the password if there is one, it holds the ticket and may have to make room for another.
///
/// # Errors
/// The connection has broken, or the client has not given the password in time.
pub async fn serve(
    server: &Server,
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    ticket: Ticket,
) -> io::Result<()> {
    let mut session = Session::new(server.password.as_ref());
    let mut decoder = Decoder::new(limits(&session));
    let (mut ticket, auth_deadline) = (Some(ticket), Instant::now() + AUTH_TIME_MAX);
    let (mut batch, mut protocol) = (Batch::default(), Protocol::Resp2);
    let (mut input, mut read_ahead, mut output) = (Vec::new(), Vec::new(), Vec::new());
    let (mut consumed, mut is_over) = (0, false);
    while !is_over {
        while !is_over && !batch.is_full() {
            let request = match decoder.decode(&input[consumed..]) {
                Ok(None) => break,
                Ok(Some(request)) => request,
                Err(error) => {
                    batch.refuse(format!("ERR {error}"));
                    is_over = true;
                    break;
                }
            };
            consumed += request.consumed;
            if server_kit::http::must_close(&request) {
                return Ok(());
            }
            if request.args.is_empty() {
                continue;
            }
            match session.handle(request) {
                Ok(Some(shape)) => batch.shapes.push(shape),
                Err(why) => batch.refuse(why),
                Ok(None) => {
                    if command::needs_barrier(request) {
                        select! {
                            biased;
                            () = batch.prepare(server, &mut protocol, &mut output) => {}
                            () = abandoned(&mut stream, &mut read_ahead) => return Ok(()),
                        }
                    }
                    batch.run(server, request);
                }
            }
            is_over = batch.shapes.last() == Some(&Shape::Quit);
            if session.is_authenticated() && ticket.take().is_some() {
                decoder.limit(limits(&session));
            }
            if output.len() >= REPLY_BYTES_MAX {
                break;
            }
        }
        let exchange = async {
            if !batch.shapes.is_empty() {
                batch.finish(server, &mut protocol, &mut output).await;
                stream.write_all(&output).await?;
                output.clear();
                return stream.flush().await;
            }
            input.drain(..core::mem::take(&mut consumed));
            if !read_ahead.is_empty() {
                input.append(&mut read_ahead);
                return Ok(());
            }
            input.reserve(READ_LEN);
            is_over = stream.read_buf(&mut input).await? == 0;
            if (PIPELINE_LEN_MIN..=READ_LEN).contains(&input.len()) {
                server.node.borrow().store.warm(keys(&input));
            }
            Ok(())
        };
        match session.is_authenticated() {
            true => exchange.await?,
            false => timeout_at(auth_deadline, exchange).await??,
        }
    }
    Ok(())
}

/// Returns if the client gives up during a long wait. It has probably gone on at another node, and
/// its old request must not overwrite what it writes there.
async fn abandoned(stream: &mut (impl AsyncRead + Unpin), read_ahead: &mut Vec<u8>) {
    // A client may close its sending half and still expect replies.
    sleep(LONG_WAIT).await;
    while read_ahead.len() < REPLY_BYTES_MAX {
        read_ahead.reserve(READ_LEN);
        if !matches!(stream.read_buf(read_ahead).await, Ok(1..)) {
            return;
        }
    }
    core::future::pending().await
}

fn limits(session: &Session<'_>) -> Limits {
    match session.is_authenticated() {
        true => Limits::TRUSTED,
        false => Limits::STRANGER,
    }
}

/// The first argument of each whole request: mostly a key.
fn keys(mut input: &[u8]) -> impl Iterator<Item = Key> {
    let mut decoder = Decoder::new(Limits::TRUSTED);
    core::iter::from_fn(move || {
        let request = decoder.decode(input).ok()??;
        let key = request.args.at(1).map(Key::of);
        input = &input[request.consumed..];
        Some(key)
    })
    .flatten()
}

/// Waits for the answers of other nodes.
async fn collect(outcomes: &mut Vec<Outcome>) -> Vec<Answer> {
    let (mut answers, mut deadline, mut bytes) = (Vec::with_capacity(outcomes.len()), None, 0);
    for outcome in outcomes.drain(..) {
        let (receiver, why) = match outcome {
            Outcome::Here(answer) => {
                answers.push(answer);
                continue;
            }
            Outcome::Read(_) if bytes > REPLY_LEN_MAX => {
                answers.push(Answer::Error(TOO_LARGE.into()));
                continue;
            }
            Outcome::Read(receiver) => (receiver, "TRYAGAIN another node did not answer the read"),
            Outcome::Write(receiver) => (
                receiver,
                "UNCERTAIN the owner of the key did not answer; a write may have taken place",
            ),
        };
        let deadline = *deadline.get_or_insert_with(|| Instant::now() + FORWARD_TIME_MAX);
        let answer = timeout_at(deadline, receiver)
            .await
            .ok()
            .and_then(Result::ok);
        bytes += answer.as_ref().map_or(0, Answer::bytes);
        answers.push(answer.unwrap_or_else(|| Answer::Error(why.into())));
    }
    answers
}

fn reply(out: &mut Encoder<'_>, shape: Shape, answers: &mut impl Iterator<Item = Answer>) {
    match shape {
        Shape::One => answers.take(1).for_each(|answer| encode(out, &answer)),
        Shape::Quit => out.ok(),
        Shape::Keys(nodes) => step(out, answers.take(nodes).collect(), |key| key),
        Shape::Records(nodes) => step(out, answers.take(nodes).collect(), |frame| {
            Record::read(frame).map_or(&[], |it| it.key)
        }),
        Shape::Hello(_) => {
            out.map(3);
            let words = [
                "server",
                "mesh",
                "version",
                env!("CARGO_PKG_VERSION"),
                "proto",
            ];
            words.iter().for_each(|it| out.bulk(it.as_bytes()));
            out.integer(out.protocol().number());
        }
        Shape::Sum(count) | Shape::Values(count) | Shape::AllOk(count) => {
            let answers: Vec<_> = answers.take(count).collect();
            let is_failure =
                |it: &&Answer| matches!(it, Answer::Error(why) if !why.starts_with("WRONGTYPE"));
            match (answers.iter().find(is_failure), shape) {
                (Some(failure), _) => encode(out, failure),
                (None, Shape::Sum(_)) => out.count(
                    answers
                        .iter()
                        .filter(|it| **it == Answer::Integer(1))
                        .count(),
                ),
                (None, Shape::Values(_)) => {
                    out.array(count);
                    for answer in &answers {
                        match answer {
                            Answer::Error(_) => out.null(),
                            value => encode(out, value),
                        }
                    }
                }
                (None, _) => out.ok(),
            }
        }
    }
}

fn step(out: &mut Encoder<'_>, parts: Vec<Answer>, key_of: fn(&[u8]) -> &[u8]) {
    match scan::combine(parts.into_iter(), key_of) {
        Ok((cursor, items)) => {
            out.array(2);
            out.bulk(cursor.to_string().as_bytes());
            out.array(items.len());
            items.iter().for_each(|it| out.bulk(it));
        }
        Err(failure) => encode(out, &failure),
    }
}

fn encode(out: &mut Encoder<'_>, answer: &Answer) {
    match answer {
        Answer::Ok => out.ok(),
        Answer::Status(word) => out.simple(word),
        Answer::Error(why) => out.error(why),
        Answer::Integer(number) => out.integer(*number),
        Answer::Value(value) => out.bulk_or_null(value.as_deref()),
        Answer::List(values) | Answer::Set(values) => {
            match answer {
                Answer::Set(_) => out.set(values.len()),
                _ => out.array(values.len()),
            }
            values.iter().for_each(|it| out.bulk(it));
        }
    }
}
