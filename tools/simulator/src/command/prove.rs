//! Runs all the checks of `proof-kit` on one protocol.

use std::process::ExitCode;

use clap::Args;
use proof_kit::Word;
use simulator::protocols::{Protocol, protocols};

/// Options of `prove`.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    /// Which protocol.
    #[arg(value_parser = protocol)]
    protocol: Protocol,
    #[command(subcommand)]
    word: Word,
}

fn protocol(name: &str) -> Result<Protocol, String> {
    let protocols = protocols();
    let found = protocols.iter().find(|protocol| protocol.name == name);
    found.copied().ok_or_else(|| {
        let names: Vec<&str> = protocols.iter().map(|protocol| protocol.name).collect();
        format!("the protocols are {}", names.join(", "))
    })
}

/// Does what the word says.
pub(crate) fn main(arguments: &Arguments) -> ExitCode {
    work(&arguments.protocol, &arguments.word)
}

pub(crate) fn work(protocol: &Protocol, word: &Word) -> ExitCode {
    // What panics is told as a finding.
    std::panic::set_hook(Box::new(|_| {}));
    let (told, code) = match (protocol.work)(word) {
        Ok(words) => (words, ExitCode::SUCCESS),
        Err(words) => (words, ExitCode::FAILURE),
    };
    println!("{}", told.trim_end());
    code
}
