//! One client's connection: carries out all requests that have arrived, waits for one sync, and replies to all of them.

use core::time::Duration;
use std::io;

use hashring::Key;
use resp::Protocol;
use resp::decode::{Decoder, Limits};
use resp::encode::Encoder;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use crate::command::{self, Shape};
use crate::node::Outcome;
use crate::server::Server;
use crate::value::Answer;

/// How long the owner of a key may take.
const FORWARD_TIME_MAX: Duration = Duration::from_secs(5);
/// So many requests are carried out before their replies are sent, and fewer if the replies have so many bytes.
const REQUESTS_MAX: usize = 1024;
const REPLY_BYTES_MAX: usize = 1 << 20;
const READ_LEN: usize = 16 << 10;
/// Less input is hardly several requests.
const PIPELINE_LEN_MIN: usize = 256;

/// Serves a client until it leaves or breaks the protocol.
pub async fn serve(server: &Server, mut stream: TcpStream) -> io::Result<()> {
    let (mut decoder, mut protocol) = (Decoder::new(Limits::TRUSTED), Protocol::Resp2);
    let (mut input, mut output) = (Vec::new(), Vec::new());
    let (mut shapes, mut outcomes, mut answers) = (Vec::new(), Vec::new(), Vec::new());
    let (mut consumed, mut is_over) = (0, false);
    while !is_over {
        let mut reply_bytes = 0;
        while !is_over && shapes.len() < REQUESTS_MAX && reply_bytes < REPLY_BYTES_MAX {
            let first = outcomes.len();
            match decoder.decode(&input[consumed..]) {
                Ok(None) => break,
                Ok(Some(request)) => {
                    consumed += request.consumed;
                    if !request.args.is_empty() {
                        shapes.push(command::run(
                            &mut server.node.borrow_mut(),
                            request,
                            &mut outcomes,
                        ));
                    }
                    is_over = shapes.last() == Some(&Shape::Quit);
                }
                Err(error) => {
                    outcomes.push(Outcome::Here(Answer::Error(format!("ERR {error}"))));
                    shapes.push(Shape::One);
                    is_over = true;
                }
            }
            reply_bytes += outcomes[first..].iter().map(Outcome::bytes).sum::<usize>();
        }
        if shapes.is_empty() {
            input.drain(..core::mem::take(&mut consumed));
            input.reserve(READ_LEN);
            is_over = stream.read_buf(&mut input).await? == 0;
            if (PIPELINE_LEN_MIN..=READ_LEN).contains(&input.len()) {
                server.node.borrow().store.warm(keys(&input));
            }
            continue;
        }
        server.synced().await;
        collect(&mut outcomes, &mut answers).await;
        let mut answers = answers.drain(..);
        for shape in shapes.drain(..) {
            if let Shape::Hello(Some(wanted)) = shape {
                protocol = wanted;
            }
            reply(
                &mut Encoder::new(&mut output, protocol),
                shape,
                &mut answers,
            );
        }
        stream.write_all(&output).await?;
        output.clear();
    }
    Ok(())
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
async fn collect(outcomes: &mut Vec<Outcome>, answers: &mut Vec<Answer>) {
    let mut deadline = None;
    for outcome in outcomes.drain(..) {
        answers.push(match outcome {
            Outcome::Here(answer) => answer,
            Outcome::Forwarded(receiver) => {
                let deadline = *deadline.get_or_insert_with(|| Instant::now() + FORWARD_TIME_MAX);
                let answer = timeout_at(deadline, receiver)
                    .await
                    .ok()
                    .and_then(Result::ok);
                let why =
                    "UNCERTAIN the owner of the key did not answer; a write may have taken place";
                answer.unwrap_or_else(|| Answer::Error(why.into()))
            }
        });
    }
}

fn reply(out: &mut Encoder<'_>, shape: Shape, answers: &mut impl Iterator<Item = Answer>) {
    match shape {
        Shape::One => answers.take(1).for_each(|answer| encode(out, &answer)),
        Shape::Quit => out.ok(),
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
