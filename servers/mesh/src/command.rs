//! Dispatches the Redis commands that [`crate::client`] has decoded.
//!
//! A command either is answered at once, or becomes *operations* on single keys, which the [`Node`]
//! executes or forwards to an owner of the key. Each operation yields an [`Outcome`]: its answer,
//! or a channel on which another node's answer will arrive. The command's [`ReplyShape`] tells the
//! connection how to combine the answers into one reply.

use node_io::peer::Alarm;
use resp::Protocol;
use resp::decode::Request;

use crate::frame::Bytes;
use crate::node::{Node, Outcome};
use crate::peers::Peers;
use crate::roster::Id;
use crate::scan::{COUNT_MAX, Items, PATTERN_LEN_MAX};
use crate::value::{Answer, Operation};

/// The maximum length of a key, and of a member of a set.
pub const NAME_LEN_MAX: usize = 4096;
/// The maximum total size of the values that one `MGET` reads.
pub const REPLY_LEN_MAX: usize = 64 << 20;
/// The error for a reply that exceeds [`REPLY_LEN_MAX`].
pub const TOO_LARGE: &str = "ERR the reply is too large; ask for fewer keys";
/// The default `COUNT` of a `SCAN`. It is higher than in Redis, because each step asks all nodes.
const SCAN_COUNT: u32 = 100;
/// The sections of `INFO` that include the only one of mesh.
const SECTIONS: [&str; 4] = ["mesh", "default", "all", "everything"];
/// The commands that read or write keys.
const KEYED: [&str; 21] = [
    "SET",
    "GET",
    "INCR",
    "DEL",
    "SADD",
    "SREM",
    "MSET",
    "MGET",
    "DECR",
    "INCRBY",
    "DECRBY",
    "TYPE",
    "SMEMBERS",
    "SCARD",
    "SISMEMBER",
    "UNLINK",
    "EXISTS",
    "SCAN",
    "DBSIZE",
    "MESH.SIBLINGS",
    "MESH.DUMP",
];
/// Other commands with a fixed number of arguments. The list serves only to choose an error text.
const UNKEYED: [&str; 6] = [
    "PING",
    "ECHO",
    "READONLY",
    "READWRITE",
    "MESH.NODES",
    "MESH.REMOVE",
];

/// How the answers to a command's operations are combined into its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplyShape {
    /// A single answer.
    One,
    /// The sum of this many numbers.
    Sum(usize),
    /// An array of this many values.
    Values(usize),
    /// `OK`, if this many operations succeed.
    AllOk(usize),
    /// One step of a key scan, with a part from each of this many nodes.
    Keys(usize),
    /// One step of a record scan for a backup, with a part from each of this many nodes.
    Records(usize),
    /// The reply to `HELLO`, which has no operations. If a protocol version is given, the
    /// connection uses it from now on.
    Hello(Option<Protocol>),
    /// The reply to `QUIT`, which has no operations. The connection is then closed.
    Quit,
}

/// Whether a command reads or writes keys, and so has to wait for the [barrier](Node::barrier),
/// which fetches the writes that other nodes have acknowledged.
pub fn is_keyed(request: Request<'_>) -> bool {
    let name = request.args.at(0).unwrap_or_default();
    KEYED
        .iter()
        .any(|keyed| name.eq_ignore_ascii_case(keyed.as_bytes()))
}

/// Executes a command, and appends the outcomes of its operations. Returns how to build the reply
/// from them.
pub fn run(
    node: &mut Node,
    peers: &Peers,
    request: Request<'_>,
    outcomes: &mut Vec<Outcome>,
) -> ReplyShape {
    // Convert the command's name to upper case without allocating.
    let mut buffer = [0; 16];
    let typed = request.args.at(0).unwrap_or_default();
    let name = buffer.get_mut(..typed.len()).unwrap_or_default();
    name.iter_mut()
        .zip(typed)
        .for_each(|(upper, byte)| *upper = byte.to_ascii_uppercase());

    let mut call = Call {
        node,
        peers,
        name,
        request,
        outcomes,
    };
    call.dispatch()
        .unwrap_or_else(|why| call.reply_with(Answer::Error(why)))
}

/// One command that is being executed.
struct Call<'a> {
    node: &'a mut Node,
    peers: &'a Peers,
    /// The command's name in upper case. Empty if it is longer than any known name.
    name: &'a [u8],
    request: Request<'a>,
    outcomes: &'a mut Vec<Outcome>,
}

impl<'a> Call<'a> {
    /// Executes the command. An error is the text of the error reply.
    fn dispatch(&mut self) -> Result<ReplyShape, String> {
        let count = self.request.args.len() - 1;
        // Commands on a single key yield an operation. All others return from their arm.
        let operation = match (self.name, count) {
            (b"SET", 2) => Operation::Set(Bytes(self.arg(2))),
            (b"SET", 3..) => {
                return Err("ERR mesh has no conditions and no expiry; kv has them".into());
            }
            (b"GET", 1) => Operation::Get,
            (b"MESH.SIBLINGS", 1) => Operation::Siblings,
            (b"INCR", 1) => Operation::Add(1),
            (b"DECR", 1) => Operation::Add(-1),
            (b"INCRBY", 2) => Operation::Add(self.number(2)?),
            (b"DECRBY", 2) => Operation::Add(
                self.number(2)?
                    .checked_neg()
                    .ok_or("ERR decrement would overflow")?,
            ),
            (b"TYPE", 1) => Operation::Type,
            (b"SADD", 2..) => Operation::Insert(self.names(2, 1)?.map(Bytes).collect()),
            (b"SREM", 2..) => Operation::Remove(self.names(2, 1)?.map(Bytes).collect()),
            (b"SMEMBERS", 1) => Operation::Members,
            (b"SCARD", 1) => Operation::Count,
            (b"SISMEMBER", 2) => Operation::Contains(Bytes(self.arg(2))),
            (b"DEL" | b"UNLINK", 1..) => {
                return self.for_each_key(&Operation::Delete, ReplyShape::Sum(count));
            }
            (b"EXISTS", 1..) => {
                return self.for_each_key(&Operation::Exists, ReplyShape::Sum(count));
            }
            (b"MGET", 1..) => return self.for_each_key(&Operation::Get, ReplyShape::Values(count)),
            (b"MSET", 2..) if count.is_multiple_of(2) => {
                for (pair, key) in self.names(1, 2)?.enumerate() {
                    let value = Bytes(self.arg(2 + 2 * pair));
                    self.outcomes
                        .push(self.node.perform(key, Operation::Set(value)));
                }
                return Ok(ReplyShape::AllOk(count / 2));
            }
            (b"SCAN", 1..) => return self.scan(count),
            (b"MESH.DUMP", 1 | 2) => return self.dump(count),
            _ => return self.without_key(count),
        };

        let key = check_len(self.arg(1))?;
        self.outcomes.push(self.node.perform(key, operation));
        Ok(ReplyShape::One)
    }

    /// Executes a command that names no key, and has `count` arguments.
    fn without_key(&mut self, count: usize) -> Result<ReplyShape, String> {
        let answer = match (self.name, count) {
            (b"PING", 0) => Answer::Status("PONG".into()),
            (b"PING" | b"ECHO", 1) => Answer::Value(Some(self.arg(1).to_vec())),
            // Every node takes both reads and writes.
            (b"READONLY" | b"READWRITE", 0) => Answer::Ok,
            // Libraries name themselves when they connect, and tools ask for help texts.
            (b"CLIENT", 2) if self.is_word(1, "SETNAME") => Answer::Ok,
            (b"CLIENT", 3) if self.is_word(1, "SETINFO") => Answer::Ok,
            (b"COMMAND", _) if count == 0 || self.is_word(1, "DOCS") => Answer::List(Vec::new()),
            (b"CLIENT" | b"COMMAND", 1..) => {
                return Err(format!("ERR unknown subcommand '{}'", self.quote(1)));
            }
            (b"DBSIZE", 0) => Answer::Integer(self.node.count_keys()? as i64),
            (b"INFO", _) => {
                // As in Redis, a section that does not exist is empty.
                let has_ours = |index| SECTIONS.iter().any(|name| self.is_word(index, name));
                let is_asked = count == 0 || (1..=count).any(has_ours);
                let text = is_asked.then(|| info(self.node, self.peers));
                Answer::Value(Some(text.unwrap_or_default().into_bytes()))
            }
            (b"MESH.NODES", 0) => Answer::List(nodes(self.node).map(String::into_bytes).collect()),
            (b"MESH.REMOVE", 1) => {
                let id = Id::try_from(u8::try_from(self.number(1)?).unwrap_or(0));
                let removed = id.and_then(|id| Ok(self.node.remove(id)?));
                removed
                    .map(|()| Answer::Ok)
                    .map_err(|why| format!("ERR {why}"))?
            }
            _ => return Err(self.usage_error()),
        };
        Ok(self.reply_with(answer))
    }

    /// Executes `SCAN cursor [MATCH pattern] [COUNT n] [TYPE type]` with `arg_count` arguments.
    fn scan(&mut self, arg_count: usize) -> Result<ReplyShape, String> {
        let mut count = SCAN_COUNT;
        let mut pattern = None;
        let mut type_name = None;
        for index in (2..=arg_count).step_by(2) {
            let value = self.arg(index + 1);
            match &self.arg(index).to_ascii_uppercase()[..] {
                // The last option lacks its value.
                _ if index == arg_count => return Err("ERR syntax error".into()),
                b"MATCH" | b"TYPE" if value.len() > PATTERN_LEN_MAX => {
                    return Err(format!("ERR a pattern has at most {PATTERN_LEN_MAX} bytes"));
                }
                b"MATCH" => pattern = Some(Bytes(value)),
                b"TYPE" => type_name = Some(Bytes(value)),
                b"COUNT" if self.number(index + 1)? > 0 => {
                    count = u32::try_from(self.number(index + 1)?).unwrap_or(COUNT_MAX);
                }
                _ => return Err("ERR syntax error".into()),
            }
        }
        self.node.check_keys_reached()?;
        self.scan_step(count, Items::Keys { pattern, type_name })
            .map(ReplyShape::Keys)
    }

    /// Executes `MESH.DUMP cursor [PARTIAL]` with `arg_count` arguments.
    fn dump(&mut self, arg_count: usize) -> Result<ReplyShape, String> {
        if arg_count == 1 {
            self.node.check_writes_reached()?;
        } else if !self.is_word(2, "PARTIAL") {
            return Err("ERR syntax error".into());
        }
        self.scan_step(COUNT_MAX, Items::Records)
            .map(ReplyShape::Records)
    }

    /// Begins one step of a scan at the cursor in the first argument, and returns the number of
    /// nodes that were asked.
    fn scan_step(&mut self, count: u32, items: Items<'_>) -> Result<usize, String> {
        let cursor = str::from_utf8(self.arg(1))
            .ok()
            .and_then(|text| text.parse().ok());
        let mut outcomes = self
            .node
            .scan(cursor.ok_or("ERR invalid cursor")?, count, items);
        let nodes = outcomes.len();
        self.outcomes.append(&mut outcomes);
        Ok(nodes)
    }

    /// The error for an unknown command, or for a wrong number of arguments.
    fn usage_error(&self) -> String {
        let typed = self.quote(0);
        let mut commands = KEYED.iter().chain(&UNKEYED);
        if commands.any(|known| known.as_bytes() == self.name) {
            format!("ERR wrong number of arguments for '{typed}' command")
        } else {
            format!("ERR unknown command '{typed}'")
        }
    }

    /// Performs the same operation on every argument.
    fn for_each_key(
        &mut self,
        operation: &Operation<'a>,
        shape: ReplyShape,
    ) -> Result<ReplyShape, String> {
        let first = self.outcomes.len();
        let mut bytes = 0;
        for key in self.names(1, 1)? {
            let outcome = self.node.perform(key, operation.clone());
            if let Outcome::Here(answer) = &outcome {
                bytes += answer.bytes();
            }
            self.outcomes.push(outcome);
            if bytes > REPLY_LEN_MAX {
                // The error replaces all outcomes of this command.
                self.outcomes.truncate(first);
                return Err(TOO_LARGE.into());
            }
        }
        Ok(shape)
    }

    /// Makes `answer` the whole reply.
    fn reply_with(&mut self, answer: Answer) -> ReplyShape {
        self.outcomes.push(Outcome::Here(answer));
        ReplyShape::One
    }

    /// The argument at `index`, where 0 is the command's name. Empty if there is none.
    fn arg(&self, index: usize) -> &'a [u8] {
        self.request.args.at(index).unwrap_or_default()
    }

    /// Whether the argument at `index` is this word, in any case.
    fn is_word(&self, index: usize, word: &str) -> bool {
        self.arg(index).eq_ignore_ascii_case(word.as_bytes())
    }

    /// The start of the argument at `index`, for an error reply.
    fn quote(&self, index: usize) -> String {
        let typed = self.arg(index);
        typed[..typed.len().min(64)].escape_ascii().to_string()
    }

    /// Parses the argument at `index` as an integer.
    fn number(&self, index: usize) -> Result<i64, String> {
        let number = str::from_utf8(self.arg(index))
            .ok()
            .and_then(|text| text.parse().ok());
        number.ok_or_else(|| "ERR value is not an integer or out of range".into())
    }

    /// Every `step`th argument from `first` on, as keys or set members. All lengths are checked
    /// first, so that an invalid command has no partial effect.
    fn names(
        &self,
        first: usize,
        step: usize,
    ) -> Result<impl Iterator<Item = &'a [u8]> + use<'a>, String> {
        let names = self.request.args.skip(first).iter().step_by(step);
        names
            .clone()
            .try_for_each(|name| check_len(name).map(drop))?;
        Ok(names)
    }
}

/// Returns a key or a set member, or an error if it is too long.
fn check_len(name: &[u8]) -> Result<&[u8], String> {
    if name.len() <= NAME_LEN_MAX {
        Ok(name)
    } else {
        Err(format!(
            "ERR a key or a member has at most {NAME_LEN_MAX} bytes"
        ))
    }
}

/// The lines of `MESH.NODES`: each node's id, its address, and its state as seen from this node.
fn nodes(node: &Node) -> impl Iterator<Item = String> {
    node.meta.roster.0.iter().map(|(id, entry)| {
        let state = match node.links.get(id) {
            _ if *id == node.id => "myself",
            None => "unreachable",
            Some(_) if !node.reaches(*id) => "suspected",
            // `level` means caught up with this node.
            Some(_) if node.is_in_sync_with(*id) => "level",
            Some(_) => "repairing",
        };
        let removed = if entry.is_removed { " removed" } else { "" };
        let address = if entry.is_expelled() {
            "-"
        } else {
            &entry.address.1
        };
        format!("{id} {address} {state}{removed}")
    })
}

/// The text of `INFO`.
fn info(node: &Node, peers: &Peers) -> String {
    let reached = node.links.keys().filter(|id| node.reaches(**id)).count();
    let fields = [
        ("id", node.id.number().into()),
        ("nodes", node.meta.roster.0.len()),
        ("peers_reached", reached),
        ("peer_refusals", peers.refusals() as usize),
        ("keys", node.store.live()),
        ("bytes", node.store.bytes()),
        ("memory", node.store.memory()),
        ("memory_max", node.memory_max.unwrap_or(0)),
        ("memory_full", node.is_memory_full().into()),
        ("tombstones", node.store.tombstones()),
        // Records that this node holds without owning their keys.
        ("strays", node.store.strays()),
        ("caught_up", node.is_caught_up().into()),
        ("disk_full", node.storage.is_full().into()),
        ("release", usize::from(server_kit::RELEASE)),
    ];
    let lines = fields.map(|(name, value)| format!("mesh_{name}:{value}\r\n"));
    let expiry = peers.certificate_expiry().map_or(String::new(), |at| {
        format!("mesh_certificate_expiry_timestamp_seconds:{at}\r\n")
    });
    let mut alarms = peers.alarms();
    alarms.dedup_by_key(|alarm| alarm.name());
    let line = |alarm: Alarm| format!("mesh_alarm_{}:{alarm}\r\n", alarm.name());
    let alarms: String = alarms.into_iter().map(line).collect();
    format!("# Mesh\r\n{}{expiry}{alarms}", lines.concat())
}
