//! A replicated map. Start it three times, with 1, 2 and 3. `colour=red` writes, `colour` reads.

use raft_driver::server::{Builder, Context, InMemory};

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Map {
    data: std::collections::BTreeMap<String, String>,
}

#[derive(serde::Serialize, serde::Deserialize)]
struct Set {
    key: String,
    value: String,
}

impl InMemory for Map {
    type Command = Set;
    type Answer = Option<String>; // the key's previous value
    fn apply(&mut self, set: Set, _: &Context) -> Self::Answer {
        self.data.insert(set.key, set.value)
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let id = std::env::args().nth(1).ok_or("pass 1, 2 or 3")?.parse()?;
    let members = [1, 2, 3].map(|id| (id, format!("127.0.0.1:700{id}")));
    let node = Builder::new("map", id, format!("map-{id}")).bootstrap(&members, Map::default())?;
    for line in std::io::stdin().lines().map_while(Result::ok) {
        let answer = match line.split_once('=').map(|(k, v)| (k.into(), v.into())) {
            Some((key, value)) => node.execute(&Set { key, value }).wait(),
            None => node.read(move |map| map.data.get(&line).cloned()).wait(),
        };
        println!("{answer:?}");
    }
    Ok(())
}
