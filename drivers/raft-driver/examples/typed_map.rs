//! A replicated map. Start it three times, with 1, 2 and 3. `colour=red` writes, `colour` reads.

use raft_driver::server::{Builder, Context, InMemory};

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Map(std::collections::BTreeMap<String, String>);

impl InMemory for Map {
    type Command = (String, String); // a key and its new value
    type Answer = Option<String>; // its previous value
    fn apply(&mut self, (key, value): Self::Command, _: &Context) -> Self::Answer {
        self.0.insert(key, value)
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let id = std::env::args().nth(1).ok_or("pass 1, 2 or 3")?.parse()?;
    let members = [1, 2, 3].map(|id| (id, format!("127.0.0.1:700{id}")));
    let node = Builder::new("map", id, format!("map-{id}")).bootstrap(&members, Map::default())?;
    for line in std::io::stdin().lines().map_while(Result::ok) {
        match line.split_once('=') {
            Some((k, v)) => println!("{:?}", node.execute(&(k.into(), v.into())).wait()),
            None => println!("{:?}", node.read(move |it| it.0.get(&line).cloned()).wait()),
        }
    }
    Ok(())
}
