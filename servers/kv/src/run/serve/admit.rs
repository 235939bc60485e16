//! Keeps the requests of one connection within their [budgets](crate::base::budget).
//!
//! Clients share one thread with the *engine* (the node's replica), so no request may take long.
//! Work is counted in *steps*, each about as costly as one byte of a reply. `Service::serve` uses
//! these helpers to check a request's length, to pass reads and writes to admission control, and to
//! meter the commands that it answers itself.

use resp::decode::{Args, Limits};
use resp::encode::Encoder;

use super::{Served, Service};
use crate::base::budget::STEPS_MAX;
use crate::io::session::Next;
use crate::replicate::admit::Admission;
use crate::replicate::blocking::{Blocked, Request};
use crate::replicate::gate::SURVEY_STEPS;
use crate::state::command::{Block, Cluster, Command, Script, Source};

/// Returns the error text for a request that is too long, or `None` if its length is allowed. Only
/// the values of strings and the arguments of scripts may exceed the ordinary limits.
pub(super) fn length_error(
    command: &Command<'_>,
    args: Args<'_>,
    request: &[u8],
) -> Option<String> {
    let Limits {
        bulk_len_max,
        request_len_max,
        ..
    } = Limits::TRUSTED;
    // The length of the longest argument to which the ordinary limit applies.
    let longest = match command {
        _ if request.len() <= bulk_len_max => return None,
        // The leader checks the lengths in a write of strings.
        Command::Write(write) if write.string_bytes() > 0 => return None,
        Command::Script(Script::Run(call)) => {
            let (Source::Text(source) | Source::Digest(source)) = call.source;
            call.keys.iter().chain([source]).map(<[u8]>::len).max()
        }
        _ if request.len() > request_len_max => {
            return Some(format!(
                "ERR this command may have at most {request_len_max} bytes"
            ));
        }
        _ => args.iter().map(<[u8]>::len).max(),
    };
    (longest > Some(bulk_len_max)).then(|| {
        format!("ERR only the value of a string may be longer: this argument may have at most {bulk_len_max} bytes")
    })
}

impl Service<'_> {
    /// The checks through which this client's reads and writes enter the engine.
    pub(super) fn admission(&mut self) -> Admission<'_> {
        Admission {
            engine: self.engine,
            quota: &self.node.quota,
            outbox: self.outbox,
            protocol: self.session.protocol(),
        }
    }

    /// Makes the request wait until the engine has had a turn, that is, a pass over its due work.
    pub(super) fn pause(&self) -> Served {
        self.node.effort.exhaust();
        Served::NoRoom
    }

    /// Registers a blocking request with the node, and makes the connection wait for it.
    pub(super) fn block(&self, request: Request, block: Block) -> Served {
        let node = self.node;
        let protocol = self.session.protocol();
        let blocked = Blocked::new(
            request,
            block,
            protocol,
            &node.demands,
            &node.backlog,
            &node.quota,
        );
        Served::Blocked(Box::new(blocked))
    }

    /// Appends the reply to a command that concerns only this node to `out`, and subtracts its cost
    /// from `left`, the remaining steps. An exceeded budget becomes `None`, after which no command
    /// is answered. Returns whether the connection continues or closes.
    pub(super) fn answer_within(
        &mut self,
        left: &mut Option<usize>,
        command: &Command<'_>,
        out: &mut Vec<u8>,
    ) -> Next {
        let Some(budget) = *left else {
            return Next::Continue;
        };
        let mut next = Next::Continue;

        // In a shard, these commands also visit every slot and every other shard.
        let cluster_steps = match command {
            Command::Cluster(Cluster::Slots | Cluster::Shards | Cluster::Nodes | Cluster::Info)
            | Command::Info(_) => self.engine.store().shard().map_or(0, |_| SURVEY_STEPS),
            _ => 0,
        };
        let steps = Encoder::new(out, self.session.protocol()).within(budget, |encoder| {
            if encoder.spend(command.steps() + cluster_steps) {
                next = self.answer(command, encoder);
            }
        });

        self.outbox.spend(steps.unwrap_or(STEPS_MAX));
        *left = steps.map(|steps| budget - steps);
        next
    }
}
