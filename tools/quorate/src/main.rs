//! `quorate` operates any service on `raft_driver::server`, `paxos_driver::server` or a `Host`.
//!
//! It sends one request to the Unix socket in a node's data directory, and prints the replies. The
//! node makes the call, so this program needs neither the service's types nor its certificates.
//! The node may see other files than its operator, so this program reads and writes the backups.

mod arguments;
mod backups;
mod call;
mod contents;
mod destination;
mod disasters;
mod exit;
mod help;
mod new_file;
mod output;
mod queries;
mod source;
mod status;
mod text;

use std::process::ExitCode;

use raft_driver::server::socket::Operation;

use arguments::{Arguments, Command};
use backups::Kind;
use exit::Exit;
use output::Output;

fn main() -> ExitCode {
    let arguments = help::parse();
    let mut output = Output::new(arguments.json);
    let result = run(&arguments, &mut output);
    let printed = output.finish();
    // A change has taken effect, whether or not that can be printed.
    let printed = printed.or_else(|exit| {
        if arguments.command.only_reports() {
            Err(exit)
        } else {
            Ok(())
        }
    });
    result
        .and(printed)
        .map_or_else(Exit::report, |()| ExitCode::SUCCESS)
}

fn run(arguments: &Arguments, output: &mut Output) -> Result<(), Exit> {
    let operation = match arguments.command {
        Command::Status => return queries::status(arguments, output),
        Command::Ready { wait } => return queries::ready(arguments, wait, output),
        Command::OkToStop { id, allow_outage } => {
            let operation = Operation::OkToStop {
                id,
                allows_outage: allow_outage,
            };
            return queries::ok_to_stop(arguments, operation, output);
        }
        Command::Events { follow } => {
            let operation = Operation::Events { follows: follow };
            return queries::events(arguments, operation, output);
        }
        Command::Metrics => return queries::metrics(arguments, output),
        Command::Groups => return queries::groups(arguments, output),
        Command::Backup(ref target) => {
            return backups::write(arguments, Kind::Backup, target, output);
        }
        Command::Disaster(ref command) => return command.run(arguments, output),
        Command::Check => {
            return contents::check(&arguments.directory, arguments.group.as_deref(), output);
        }
        Command::Extract { ref file } => return contents::extract(arguments, file, output),

        Command::Create {
            ref kind,
            members,
            ref on,
        } => Operation::Create {
            kind: kind.clone(),
            members,
            hosts: on.clone(),
        },
        Command::Add {
            id,
            ref address,
            learner,
        } => Operation::Add {
            id,
            address: address.clone(),
            is_learner: learner,
        },
        Command::Promote { id } => Operation::Promote(id),
        Command::Demote { id } => Operation::Demote(id),
        Command::Remove { id } => Operation::Remove(id),
        Command::Transfer { id } => Operation::Transfer(id),
        Command::Snapshot => Operation::Snapshot,
        Command::Verify => Operation::Verify,
        Command::Destroy => Operation::Destroy,
        Command::Move { from, to } => Operation::Move { from, to },
        Command::Drain { id } => Operation::Drain(id),
        Command::Rebalance => Operation::Rebalance,
    };
    call::make(arguments, operation, output)
}
