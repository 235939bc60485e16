//! Superseded: the example of the deprecated `tcp::start`. Copy `typed_map.rs` instead.
//!
//! A replicated map. Start it in three terminals with 1, 2 and 3, and type `colour=red`.

#![allow(deprecated, reason = "this is the released example of `Member`")]

use std::{collections::BTreeMap, env, io};

use raft_driver::{Entry, Sink, Source, State, tcp};

#[derive(Clone, Default)]
struct Map(BTreeMap<String, String>); // from "colour" to "colour=red"

impl State for Map {
    type Answer = Option<String>;
    fn apply(&mut self, command: &Entry<'_>) -> Option<String> {
        let line = String::from_utf8_lossy(command.payload);
        self.0.insert(line.split('=').next()?.into(), line.into())
    }
    fn save(&self, out: &mut Sink<'_>) {
        out.value(&self.0);
    }
    fn load(from: &mut Source<'_>) -> Option<Self> {
        from.value().map(Map)
    }
}

fn main() -> io::Result<()> {
    let id = env::args().nth(1).map_or(1, |id| id.parse().unwrap());
    let members = [1, 2, 3].map(|id| (id, format!("127.0.0.1:{}", 7000 + id)));
    let map = tcp::start::<Map>(id, &members, format!("node-{id}"))?;
    for line in io::stdin().lines() {
        println!("{:?}", map.execute(line?.as_bytes()));
    }
    Ok(())
}
