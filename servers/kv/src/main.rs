//! The `kv` command: bootstraps, runs, administers and tests groups of key-value servers.
//!
//! This file only sets up logging, and dispatches each subcommand to the `kv` library. `arguments`
//! defines the command line. `kv storm` is a Jepsen-style test, which injects faults into real
//! processes.

#![forbid(unsafe_code)]

mod arguments;

use core::time::Duration;
use std::io::IsTerminal;
use std::process::ExitCode;

use anyhow::Context as _;
use arguments::{Arguments, Command};
use clap::Parser;
use kv::admin::{backup, overview, recover, restore};
use kv::io::access::Access;
use kv::io::ok_to_stop;
use kv::io::settings::{Changes, Timing};
use kv::{chaos, replicate::setup, run::server, state::archive};

fn main() -> ExitCode {
    // Exit quietly when stdout is closed, as by `kv status | head`.
    proof_kit::pipe::end_with_reader();
    let arguments = Arguments::try_parse().unwrap_or_else(|error| exit_with_usage(&error));
    if matches!(arguments.command, Command::Serve { .. }) {
        // This may re-execute the process, so it comes before any other work.
        kv::base::allocator::pin_thresholds();
    }

    let is_colourless = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    tracing_subscriber::fmt()
        .with_env_filter(
            tracing_subscriber::EnvFilter::try_from_default_env()
                .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new("info")),
        )
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal() && !is_colourless)
        // If the log cannot be written, as on a full disk, an error message cannot be written
        // either, and the attempt would end the process.
        .log_internal_errors(false)
        .init();

    match run(arguments.command) {
        Ok(code) => code,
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

/// Runs a subcommand. The exit code is a failure if `kv demo` or `kv storm` has found a violation.
fn run(command: Command) -> anyhow::Result<ExitCode> {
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
            let joined = setup::join(&new_node.dir, &settings, &member, &access);
            tokio::runtime::Runtime::new()?.block_on(joined)?;
        }
        Command::Serve {
            dir,
            window,
            metrics,
            lease_drift,
            election_timeout,
            max_memory,
            new_addresses,
            secret,
            tls_options,
            forward,
            sentinel_name,
            exit_with_stdin,
        } => server::serve(&server::Options {
            directory: dir,
            window_len: window,
            changes: Changes {
                listen: new_addresses.listen,
                peer_listen: new_addresses.peer_listen,
                announce: new_addresses.announce,
                peer_announce: new_addresses.peer_announce,
            },
            peers: new_addresses.peer,
            password: secret.read()?,
            protection: tls_options.protection(),
            timing: Timing {
                drift: lease_drift,
                election_timeout,
            },
            max_memory,
            metrics,
            forwards: forward,
            sentinel_name,
            exits_with_stdin: exit_with_stdin,
        })?,
        Command::Recover {
            dir,
            window: window_len,
            accept_data_loss,
            replace,
            to,
        } => {
            // With `--to`, only save the node's data to a file.
            if let Some(path) = to {
                println!("{}", recover::salvage(&dir, window_len, &path)?);
                return Ok(ExitCode::SUCCESS);
            }
            let consent = arguments::consent(accept_data_loss);

            // If the directory cannot be read, the recovery below reports why.
            eprint!("{}", recover::losses(&dir, window_len).unwrap_or_default());
            print!("{}", recover::recover(&dir, window_len, consent, replace)?);
        }
        Command::Resume { dir } => println!("{}", recover::resume(&dir)?),
        Command::Backup { member, to } => {
            let access = member.access()?;
            let saving = backup::save(&member.member, &access, &to);
            println!("{}", tokio::runtime::Runtime::new()?.block_on(saving)?);
        }
        Command::Restore {
            new_node,
            protocol_option,
            from,
            plan,
        } => {
            let target = new_node.target(&protocol_option, &plan)?;
            let line = restore::restore(&target, &from);
            println!("{}", tokio::runtime::Runtime::new()?.block_on(line)?);
        }
        Command::Export { from } => {
            let keys = archive::export(&from, &mut std::io::stdout().lock())?;
            eprintln!("{keys} keys");
        }
        Command::Completions(completions) => completions.print::<Arguments>()?,
        Command::Import(import) => import.run()?,
        Command::Status { member } => {
            let access = member.access()?;
            let table = overview::table(&member.member, &access);
            print!("{}", tokio::runtime::Runtime::new()?.block_on(table)?);
        }
        Command::OkToStop { member, id, outage } => {
            let access = member.access()?;
            let asking = ok_to_stop::ask(&member.member, &access, id, outage.small_groups());
            let answer = tokio::runtime::Runtime::new()?.block_on(asking);
            println!(
                "node {} may be stopped",
                answer.context("leave the node running")?
            );
        }
        Command::Cluster(command) => tokio::runtime::Runtime::new()?.block_on(command.run())?,
        Command::Demo(demo) => {
            let options = chaos::demo::Options {
                protocol: demo.protocol_option.protocol,
                input: demo.input,
                writes_min: demo.writes,
                time_min: Duration::from_secs(demo.seconds),
                connections: demo.connections.into(),
                window: demo.in_flight.into(),
                rate: Some(demo.rate).filter(|rate| *rate > 0),
            };
            let run = chaos::demo::run(&options);
            let has_passed = tokio::runtime::Runtime::new()?.block_on(run)?;
            return Ok(if has_passed {
                ExitCode::SUCCESS
            } else {
                ExitCode::FAILURE
            });
        }
        Command::Storm(storm) => {
            let options = chaos::fault_test::Options {
                protocol: storm.protocol_option.protocol,
                time: Duration::from_secs(storm.seconds),
                seed: storm.seed.unwrap_or_else(seed_from_clock),
                mix: storm.mix,
            };
            let runtime = tokio::runtime::Runtime::new()?;
            let report = runtime.block_on(chaos::fault_test::run(&options));

            // After a violation or an interruption, do not wait for checks that are still running.
            runtime.shutdown_background();
            let report = report?;
            println!("\n{report}");
            return Ok(if report.is_sound() {
                ExitCode::SUCCESS
            } else {
                ExitCode::FAILURE
            });
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// A seed from the clock. It has at most six digits, so that it is easy to type for a rerun.
fn seed_from_clock() -> u64 {
    std::time::UNIX_EPOCH
        .elapsed()
        .map_or(0, |time| time.subsec_micros().into())
}
