//! The README's map as the releases up to 8 showed it, with tuples. After a full stop, it opens
//! their directories with today's libraries. Its arguments are the id, and `raft` or `paxos`.

use std::collections::BTreeMap;
use std::error::Error;

use raft_driver::protocol::{Machine, Server};
use raft_driver::server::{BuilderOf, Context, InMemory};

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Map(BTreeMap<String, String>);

impl InMemory for Map {
    type Command = (String, String);
    type Answer = Option<String>;
    fn apply(&mut self, (key, value): Self::Command, _: &Context) -> Self::Answer {
        self.0.insert(key, value)
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    match &Vec::from_iter(std::env::args().skip(1))[..] {
        [id, protocol] if protocol == "raft" => serve::<Machine>(id.parse()?),
        [id, protocol] if protocol == "paxos" => serve::<paxos_driver::Machine>(id.parse()?),
        _ => Err("pass the id, and raft or paxos".into()),
    }
}

fn serve<P: Server>(id: u64) -> Result<(), Box<dyn Error>> {
    let members = [1, 2, 3].map(|id| (id, format!("127.0.0.1:700{id}")));
    let builder = BuilderOf::<P>::new("map", id, format!("map-{id}"));
    let node = builder.bootstrap(&members, Map::default())?;
    for line in std::io::stdin().lines().map_while(Result::ok) {
        match line.split_once('=') {
            Some((k, v)) => println!("{:?}", node.execute(&(k.into(), v.into())).wait()),
            None => println!("{:?}", node.read(move |it| it.0.get(&line).cloned()).wait()),
        }
    }
    Ok(())
}
