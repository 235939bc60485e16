//! Sends each input line through the cluster client of the crate `redis`, and prints the reply.

use redis::Commands;
use redis::cluster::ClusterClient;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let port = std::env::args().nth(1).ok_or("usage: client PORT")?;
    let mut client = ClusterClient::new([format!("redis://127.0.0.1:{port}")])?.get_connection()?;
    for line in std::io::stdin().lines() {
        let line = line?;
        let reply = match line.split_once(' ') {
            Some((key, value)) => client.set(key, value),
            None => client.get(line),
        };
        println!("{}", reply.unwrap_or_else(|error| format!("{error:?}")));
    }
    Ok(())
}
