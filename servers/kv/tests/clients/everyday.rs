//! What people do with the crate `redis`, with a group of kv: `everyday HOST:PORT...`, the leader first.

use redis::cluster::ClusterClient;
use redis::{Client, Commands, RedisResult};

fn main() -> RedisResult<()> {
    let addresses = std::env::args().skip(1);
    let urls: Vec<String> = addresses
        .map(|address| format!("redis://{address}"))
        .collect();
    let mut client = Client::open(urls[0].as_str())?.get_connection()?;
    work(&mut client)?;
    () = client.set("from", 100)?;
    let transfer: (i64,) = redis::transaction(&mut client, &["from"], |client, pipeline| {
        let left: i64 = client.get("from")?;
        pipeline.set("from", left - 30).ignore();
        pipeline.incr("to", 30).query(client)
    })?;
    assert_eq!(transfer, (30,));
    let found = client.scan::<String>()?.collect::<RedisResult<Vec<_>>>()?;
    assert_eq!(found.len(), 2);

    // Any node says where the leader is.
    work(&mut ClusterClient::new(urls[1..].to_vec())?.get_connection()?)?;
    println!("redis for Rust");
    Ok(())
}

fn work(client: &mut impl Commands) -> RedisResult<()> {
    () = client.flushall()?;
    () = client.set_ex("greeting", "hello", 100)?;
    assert!(!client.set_nx::<_, _, bool>("greeting", "again")?);
    assert_eq!(client.get::<_, String>("greeting")?, "hello");
    assert!(client.ttl::<_, i64>("greeting")? > 90);
    assert_eq!(client.incr::<_, _, i64>("visits", 42)?, 42);
    assert_eq!(client.del::<_, i64>("greeting")?, 1);
    assert_eq!(client.del::<_, i64>("visits")?, 1);
    Ok(())
}
