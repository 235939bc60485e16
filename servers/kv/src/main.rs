//! The `kv` command: bootstraps, runs, administers and tests groups of key-value servers.
//!
//! This file only sets up logging, and dispatches each subcommand to the `kv` library. `arguments`
//! defines the command line. `kv storm` is a Jepsen-style test, which injects faults into real
//! processes.

#![forbid(unsafe_code)]

mod arguments;

use std::io::IsTerminal;
use std::process::ExitCode;

use anyhow::Context as _;
use arguments::Command;
use clap::Parser;
use kv::admin::{backup, overview, recover, restore};
use kv::base::protection::{Protection, Removal};
use kv::io::access::Access;
use kv::io::ok_to_stop;
use kv::io::settings::Timing;
use kv::{chaos, replicate::setup, run::server, state::archive};
use node_io::Folder;
use tokio::runtime::Runtime;
use tracing_subscriber::EnvFilter;

fn main() -> ExitCode {
    // Exit quietly when stdout is closed, as by `kv status | head`.
    proof_kit::pipe::end_with_reader();
    let command = Command::try_parse().unwrap_or_else(|error| exit_with_usage(&error));
    if matches!(command, Command::Serve { .. }) {
        // This may re-execute the process, so it comes before any other work.
        kv::base::allocator::pin_thresholds();
    }

    let is_colourless = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::try_from_default_env().unwrap_or_else(|_| "info".into()))
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal() && !is_colourless)
        // If the log cannot be written, as on a full disk, an error message cannot be written
        // either, and the attempt would end the process.
        .log_internal_errors(false)
        .init();

    match run(command) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("kv: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Exits with one of clap's messages, but without any password in it.
fn exit_with_usage(error: &clap::Error) -> ! {
    let message = error.to_string();
    let words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
    let hidden = arguments::hide_urls(&message, words);
    if hidden == message || !error.use_stderr() {
        error.exit();
    }
    eprint!("{hidden}");
    std::process::exit(error.exit_code())
}

/// Runs a subcommand. Returns `false` if `kv demo` or `kv storm` has found a violation.
fn run(command: Command) -> anyhow::Result<bool> {
    match command {
        Command::Init {
            new_node,
            protocol_option,
        } => {
            let settings = new_node.settings()?;

            // Load the certificates first, so that a wrong one is reported before anything is
            // created.
            new_node.tls_options.protection().load(new_node.id)?;
            setup::init(&new_node.dir, &settings, protocol_option.protocol)?;
        }
        Command::Join {
            new_node,
            member,
            secret,
        } => {
            let settings = new_node.settings()?;
            let protection = new_node.tls_options.protection();
            protection.load(new_node.id)?;
            let access = Access::of_node(&protection, secret.read()?)?;
            block_on(setup::join(&new_node.dir, &settings, &member, &access))?;

            // The node gets the data of a group that has this password.
            let folder = &mut Folder::unlocked(&new_node.dir);
            Removal::default().check(folder, access.password.as_ref())?;
        }
        Command::Serve {
            dir,
            window,
            metrics,
            lease_drift,
            election_timeout,
            max_memory,
            intent,
            changes,
            peer,
            secret,
            password_removal,
            tls_options,
            forward,
            sentinel_name,
            exit_with_stdin,
        } => {
            let options = server::Options {
                intent,
                directory: dir,
                window_len: window,
                changes,
                peers: peer,
                password: secret.read()?,
                protection: Protection {
                    password_removal,
                    ..tls_options.protection()
                },
                timing: Timing {
                    drift: lease_drift,
                    election_timeout,
                },
                max_memory,
                metrics,
                forwards: forward,
                sentinel_name,
                exits_with_stdin: exit_with_stdin,
            };
            recover::finish_copy(&options)?;
            server::serve(options)?;
        }
        Command::Recover {
            dir,
            window: window_len,
            accept_data_loss,
            choice,
            to,
        } => {
            // With `--to`, only save the node's data to a file.
            if let Some(path) = to {
                println!("{}", recover::salvage(&dir, window_len, &path)?);
                return Ok(true);
            }
            let consent = arguments::consent(accept_data_loss);

            // If the directory cannot be read, the recovery below reports why.
            eprint!("{}", recover::losses(&dir, window_len).unwrap_or_default());
            print!("{}", recover::recover(&dir, window_len, consent, choice)?);
        }
        Command::Resume { dir } => println!("{}", recover::resume(&dir)?),
        Command::Backup { member, to } => {
            println!(
                "{}",
                block_on(backup::save(&member.member, &member.access()?, &to))?
            );
        }
        Command::Restore {
            new_node,
            protocol_option,
            from,
            partial,
            plan,
        } => {
            let target = new_node.target(&protocol_option, &plan)?;
            let partial = arguments::consent(partial);
            println!("{}", restore::restore(&target, &from, partial)?);
        }
        Command::Export { from } => {
            let keys = archive::export(&from, &mut std::io::stdout().lock())?;
            eprintln!("{keys} keys");
        }
        Command::Completions(completions) => completions.print::<Command>()?,
        Command::Import(import) => import.run()?,
        // Print before the runtime ends, which waits for any name lookup that has timed out.
        Command::Status { member } => block_on(async {
            let table = overview::table(&member.member, &member.access()?).await?;
            print!("{table}");
            Ok(())
        })?,
        Command::OkToStop { member, id, outage } => {
            let access = member.access()?;
            let asking = ok_to_stop::ask(&member.member, &access, id, outage.small_groups());
            let id = block_on(asking).context("leave the node running")?;
            println!("node {id} may be stopped");
        }
        Command::Cluster(command) => block_on(command.run())?,
        Command::Demo(options) => return block_on(chaos::demo::run(&options)),
        Command::Storm(options) => {
            let runtime = Runtime::new()?;
            let report = runtime.block_on(chaos::fault_test::run(&options));
            // After a violation or an interruption, do not wait for checks that are still running.
            runtime.shutdown_background();
            let report = report?;
            println!("\n{report}");
            return Ok(report.is_sound());
        }
    }
    Ok(true)
}

/// Runs `work` on a new runtime.
fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    Runtime::new()?.block_on(work)
}
