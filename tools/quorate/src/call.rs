//! Sends one request to a node, and reads the replies.

use std::io::{self, ErrorKind};

use raft_driver::server::socket::{Connection, Operation, Reply, Request};
use serde_json::Value;

use crate::arguments::Arguments;
use crate::exit::Exit;
use crate::output::Output;

/// The first release that fetches a restore, streams a salvage, and has values for all results.
const RELEASE_WITH_STREAMS: u16 = 10;

/// Makes a call that has no files.
pub(crate) fn make(
    arguments: &Arguments,
    operation: Operation,
    output: &mut Output,
) -> Result<(), Exit> {
    let mut call = Call::open(arguments)?;
    call.send(operation)?;
    call.finish(output)
}

pub(crate) struct Call<'a> {
    arguments: &'a Arguments,
    pub(crate) node: Connection,
}

impl<'a> Call<'a> {
    pub(crate) fn open(arguments: &'a Arguments) -> Result<Self, Exit> {
        let opened = Connection::open(&arguments.directory);
        let node = opened.map_err(|error| Exit::unreached(&arguments.directory, &error))?;
        Ok(Call { arguments, node })
    }

    /// Whether the node is of a release that would refuse the requests for streams and values.
    pub(crate) const fn is_old(&self) -> bool {
        self.node.release() < RELEASE_WITH_STREAMS
    }

    pub(crate) fn send(&mut self, operation: Operation) -> Result<(), Exit> {
        let arguments = self.arguments;
        let request = Request {
            operation,
            group: arguments.group.clone(),
            timeout: arguments.timeout.or(arguments.command.timeout()),
            takes_values: !self.is_old(),
        };
        let sent = self.node.send(&request);
        sent.map_err(|error| Exit::unreached(&arguments.directory, &error))
    }

    /// Returns the next reply that is not about progress. A value is then in `output`.
    pub(crate) fn receive(&mut self, output: &mut Output) -> Result<Reply, Exit> {
        loop {
            match self.node.receive().map_err(lost)? {
                Reply::Progress(text) => output.show_progress(&text),
                Reply::Value => {
                    output.value = self.node.receive::<Value>().map_err(lost)?;
                    return Ok(Reply::Value);
                }
                reply => return Ok(reply),
            }
        }
    }

    /// Adds the result to `output`, up to a reply that is about files or is the last.
    pub(crate) fn collect(&mut self, output: &mut Output) -> Result<Reply, Exit> {
        loop {
            match self.receive(output)? {
                Reply::Line(line) => output.lines.push(line),
                Reply::Value => {}
                reply => return Ok(reply),
            }
        }
    }

    /// Adds the rest of the result to `output`.
    pub(crate) fn finish(mut self, output: &mut Output) -> Result<(), Exit> {
        end(self.collect(output)?)
    }
}

/// The result of a call, from a reply that must be the last.
pub(crate) fn end(reply: Reply) -> Result<(), Exit> {
    match reply {
        Reply::End(result) => Ok(result?),
        _ => Err(Exit::Unknown(
            "the node has sent a reply that does not belong to this call".into(),
        )),
    }
}

fn lost(error: io::Error) -> Exit {
    Exit::Unknown(match error.kind() {
        ErrorKind::InvalidData => error.to_string(),
        _ => "the node has ended the connection before it answered; see its log".into(),
    })
}
