//! The commands of clients: each becomes operations on single keys, or is answered at once.

use resp::Protocol;
use resp::decode::Request;

use crate::frame::Bytes;
use crate::node::{Node, Outcome};
use crate::roster::Id;
use crate::value::{Answer, Operation};

/// Of a key, and of a member of a set.
pub const NAME_LEN_MAX: usize = 4096;
/// Of the values that one `MGET` reads here.
const REPLY_LEN_MAX: usize = 64 << 20;

/// How the answers to the operations of a command make its reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shape {
    /// There is one.
    One,
    /// So many numbers are added up.
    Sum(usize),
    /// So many values make an array.
    Values(usize),
    /// So many are `OK`.
    AllOk(usize),
    /// There are none; the connection speaks this version from here on.
    Hello(Option<Protocol>),
    /// There are none; the connection ends.
    Quit,
}

/// Carries a command out, and appends the outcomes that its reply needs.
pub fn run(node: &mut Node, request: Request<'_>, outcomes: &mut Vec<Outcome>) -> Shape {
    let mut buffer = [0; 16];
    let typed = request.args.at(0).unwrap_or_default();
    let name = buffer.get_mut(..typed.len()).unwrap_or_default();
    name.iter_mut()
        .zip(typed)
        .for_each(|(upper, it)| *upper = it.to_ascii_uppercase());
    let mut call = Call {
        node,
        name,
        request,
        outcomes,
    };
    call.dispatch()
        .unwrap_or_else(|why| call.say(Answer::Error(why)))
}

struct Call<'a> {
    node: &'a mut Node,
    /// In capitals; empty if it is too long to be known.
    name: &'a [u8],
    request: Request<'a>,
    outcomes: &'a mut Vec<Outcome>,
}

impl<'a> Call<'a> {
    fn dispatch(&mut self) -> Result<Shape, String> {
        let count = self.request.args.len() - 1;
        let operation = match (self.name, count) {
            (b"SET", 2) => Operation::Set(Bytes(self.word(2))),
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
            (b"SISMEMBER", 2) => Operation::Contains(Bytes(self.word(2))),
            (b"DEL" | b"UNLINK", 1..) => return self.each(&Operation::Delete, Shape::Sum(count)),
            (b"EXISTS", 1..) => return self.each(&Operation::Exists, Shape::Sum(count)),
            (b"MGET", 1..) => return self.each(&Operation::Get, Shape::Values(count)),
            (b"MSET", 2..) if count.is_multiple_of(2) => {
                for (pair, key) in self.names(1, 2)?.enumerate() {
                    let value = Bytes(self.word(2 + 2 * pair));
                    self.outcomes
                        .push(self.node.perform(key, Operation::Set(value)));
                }
                return Ok(Shape::AllOk(count / 2));
            }
            _ => return self.without_key(count),
        };
        let key = check_len(self.word(1))?;
        self.outcomes.push(self.node.perform(key, operation));
        Ok(Shape::One)
    }

    fn without_key(&mut self, count: usize) -> Result<Shape, String> {
        let answer = match (self.name, count) {
            (b"PING", 0) => Answer::Status("PONG".into()),
            (b"PING" | b"ECHO", 1) => Answer::Value(Some(self.word(1).to_vec())),
            (b"QUIT", _) => return Ok(Shape::Quit),
            (b"HELLO", 0) => return Ok(Shape::Hello(None)),
            (b"HELLO", _) => match self.word(1) {
                b"2" => return Ok(Shape::Hello(Some(Protocol::Resp2))),
                b"3" => return Ok(Shape::Hello(Some(Protocol::Resp3))),
                _ => return Err("NOPROTO unsupported protocol version".into()),
            },
            (b"SELECT", 1) if self.number(1)? != 0 => {
                return Err("ERR DB index is out of range".into());
            }
            (b"SELECT", 1) | (b"READONLY" | b"READWRITE", 0) => Answer::Ok,
            // Client libraries say their names when they connect, and tools ask what there is.
            (b"CLIENT", 2..) if self.word(1).to_ascii_uppercase().starts_with(b"SET") => Answer::Ok,
            (b"COMMAND", _) => Answer::List(Vec::new()),
            (b"DBSIZE", 0) => Answer::Integer(self.node.store.live() as i64),
            (b"INFO", _) => Answer::Value(Some(info(self.node).into_bytes())),
            (b"MESH.NODES", 0) => Answer::List(nodes(self.node).map(String::into_bytes).collect()),
            (b"MESH.REMOVE", 1) => {
                let id = Id::try_from(u8::try_from(self.number(1)?).unwrap_or(0));
                let removed = id.and_then(|id| Ok(self.node.remove(id)?));
                removed
                    .map(|()| Answer::Ok)
                    .map_err(|why| format!("ERR {why}"))?
            }
            _ => return Err(self.misuse()),
        };
        Ok(self.say(answer))
    }

    fn misuse(&self) -> String {
        const KNOWN: &str = "SET GET MESH.SIBLINGS INCR DECR INCRBY DECRBY TYPE SADD SREM SMEMBERS SCARD SISMEMBER DEL UNLINK EXISTS \
            MGET MSET PING ECHO SELECT READONLY READWRITE DBSIZE MESH.NODES MESH.REMOVE";
        let typed = self.word(0);
        let typed = typed[..typed.len().min(64)].escape_ascii();
        match KNOWN.split(' ').any(|it| it.as_bytes() == self.name) {
            true => format!("ERR wrong number of arguments for '{typed}' command"),
            false => format!("ERR unknown command '{typed}'"),
        }
    }

    /// The same operation on every argument.
    fn each(&mut self, operation: &Operation<'a>, shape: Shape) -> Result<Shape, String> {
        let (first, mut bytes) = (self.outcomes.len(), 0);
        for key in self.names(1, 1)? {
            let outcome = self.node.perform(key, operation.clone());
            bytes += outcome.bytes();
            self.outcomes.push(outcome);
            if bytes > REPLY_LEN_MAX {
                self.outcomes.truncate(first);
                return Err("ERR the reply is too large; ask for fewer keys".into());
            }
        }
        Ok(shape)
    }

    fn say(&mut self, answer: Answer) -> Shape {
        self.outcomes.push(Outcome::Here(answer));
        Shape::One
    }

    fn word(&self, index: usize) -> &'a [u8] {
        self.request.args.at(index).unwrap_or_default()
    }

    fn number(&self, index: usize) -> Result<i64, String> {
        let number = str::from_utf8(self.word(index))
            .ok()
            .and_then(|it| it.parse().ok());
        number.ok_or_else(|| "ERR value is not an integer or out of range".into())
    }

    /// Every `step`th argument from `first` on, if none of them is too long.
    fn names(
        &self,
        first: usize,
        step: usize,
    ) -> Result<impl Iterator<Item = &'a [u8]> + use<'a>, String> {
        let names = self.request.args.skip(first).iter().step_by(step);
        names.clone().try_for_each(|it| check_len(it).map(drop))?;
        Ok(names)
    }
}

fn check_len(name: &[u8]) -> Result<&[u8], String> {
    match name.len() <= NAME_LEN_MAX {
        true => Ok(name),
        false => Err(format!(
            "ERR a key or a member has at most {NAME_LEN_MAX} bytes"
        )),
    }
}

/// A line for each node: id, address, and how it stands with this one.
fn nodes(node: &Node) -> impl Iterator<Item = String> {
    node.roster.0.iter().map(|(id, entry)| {
        let state = match node.links.get(id) {
            _ if *id == node.id => "myself",
            None => "unreachable",
            Some(_) if !node.reaches(*id) => "suspected",
            Some(link) if link.repair.is_level => "level",
            Some(_) => "repairing",
        };
        let removed = if entry.is_removed { " removed" } else { "" };
        format!("{} {} {state}{removed}", id.number(), entry.address.1)
    })
}

fn info(node: &Node) -> String {
    let reached = node.links.keys().filter(|it| node.reaches(**it)).count();
    let (id, nodes, store) = (node.id.number(), node.roster.0.len(), &node.store);
    format!(
        "# Mesh\r\nmesh_id:{id}\r\nmesh_nodes:{nodes}\r\nmesh_peers_reached:{reached}\r\nmesh_keys:{}\r\nmesh_bytes:{}\r\n",
        store.live(),
        store.bytes()
    )
}
