//! A replicated map on tokio and UDP, with one process for each member.
//!
//! The README in this folder has the commands, and says how to make this a service of your own.

pub(crate) mod node;
mod storage;
pub(crate) mod udp;

use std::collections::BTreeMap;
use std::net::SocketAddrV4;
use std::process::ExitCode;
use std::{env, io, thread};

use node::{Result, StateMachine};
use udp::{Handle, Start};

const USAGE: &str = "pass ADDRESS DIRECTORY [--bootstrap | --join ADDRESS_OF_A_MEMBER]";

#[derive(Default)]
struct Map(BTreeMap<String, String>);

impl StateMachine for Map {
    /// The key's previous value.
    type Answer = Option<String>;

    fn apply(&mut self, command: &[u8]) -> Result<Option<String>> {
        let (key, value) = postcard::from_bytes_exact(command)?;
        Ok(self.0.insert(key, value))
    }

    fn snapshot(&self) -> Vec<u8> {
        postcard::to_vec(&self.0).expect("a map of strings has an encoding")
    }

    fn restore(snapshot: &[u8]) -> Result<Self> {
        Ok(Self(postcard::from_bytes(snapshot)?))
    }
}

async fn execute(member: &Handle<Map>, line: &str) -> Result<String> {
    match Vec::from_iter(line.trim().splitn(3, ' '))[..] {
        ["set", key, value] => {
            let command = postcard::to_vec(&(key, value))?;
            Ok(format!("was {:?}", member.write(command).await?))
        }
        ["get", key] => {
            let key = key.to_owned();
            let value = member.read(move |map| map.0.get(&key).cloned()).await?;
            Ok(format!("is {value:?}"))
        }
        ["remove", address] => {
            member.remove(parse(address)?).await?;
            Ok(format!("removed {address}"))
        }
        _ => Err("type `set KEY VALUE`, `get KEY` or `remove ADDRESS`".into()),
    }
}

fn parse(address: &str) -> Result<SocketAddrV4> {
    let error = |_| format!("`{address}` is no IPv4 address with a port, such as 127.0.0.1:7001");
    Ok(address.parse().map_err(error)?)
}

#[tokio::main(flavor = "current_thread")]
async fn serve(arguments: &[&str]) -> Result {
    let (address, directory, start) = match *arguments {
        [address, directory, "--bootstrap"] => (address, directory, Start::Bootstrap),
        [address, directory, "--join", other] => (address, directory, Start::Join(parse(other)?)),
        [address, directory] if !directory.starts_with('-') => (address, directory, Start::Restart),
        _ => return Err(USAGE.into()),
    };
    let (member, running) = udp::start(parse(address)?, directory.into(), start).await?;

    // Reading a terminal blocks, so it has a thread. Clients on a network would get tasks.
    // The thread gets a clone of the handle, so that the member outlasts the end of the input.
    let (runtime, client) = (tokio::runtime::Handle::current(), member.clone());
    thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            match runtime.block_on(execute(&client, &line)) {
                Ok(answer) => println!("{answer}"),
                Err(error) => println!("error: {error}"),
            }
        }
    });
    tokio::spawn(running).await?
}

pub(crate) fn run(arguments: &[String]) -> ExitCode {
    let Err(error) = serve(&Vec::from_iter(arguments.iter().map(String::as_str))) else {
        return ExitCode::SUCCESS;
    };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}

fn main() -> ExitCode {
    run(&Vec::from_iter(env::args().skip(1)))
}
