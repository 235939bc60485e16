//! The steps `compat` and `compat-long`: what follows the previous release's documentation still
//! works with the checkout.
//!
//! The release's programs come from the history, and are built against today's libraries. A program
//! that we break on purpose is named in [one list](breaks), and is built with its upgrade step
//! applied. The C header and the servers' command lines are compared with lists of their own.

mod breaks;
mod commands;
mod doctests;
mod header;
mod previous;
mod programs;
mod standalone;

use anyhow::{Context as _, Result, ensure};

use crate::tools::{Context, Skip};

pub(crate) use standalone::step as long_step;

const USAGE: &str = "usage: cargo xtask compat [header | programs | doctests | commands]...\n\
                     or: cargo xtask compat --write";

/// A part of the step, with its name.
type Part = (&'static str, fn(&Context) -> Result<()>);

const PARTS: [Part; 4] = [
    ("header", header::check),
    ("programs", programs::check),
    ("doctests", doctests::run),
    ("commands", commands::check),
];

pub(crate) fn step(context: &Context) -> Result<()> {
    run(context, &PARTS)
}

/// The command. Without arguments it is the step.
pub(crate) fn main(context: &Context, arguments: &[String]) -> Result<()> {
    match arguments {
        [] => step(context),
        [word] if word == "--write" => {
            header::write(context)?;
            commands::write(context)
        }
        names => {
            let part = |name: &String| PARTS.into_iter().find(|(known, _)| known == name);
            let parts: Option<Vec<_>> = names.iter().map(part).collect();
            run(context, &parts.context(USAGE)?)
        }
    }
}

/// Goes on after a failure, so that one run shows all that a change has broken.
fn run(context: &Context, parts: &[Part]) -> Result<()> {
    let mut failed = Vec::new();
    for (name, check) in parts {
        match check(context) {
            Ok(()) => {}
            Err(error) if error.is::<Skip>() && failed.is_empty() => return Err(error),
            Err(error) => {
                println!("   {name}: {error:#}");
                failed.push(*name);
            }
        }
    }
    ensure!(
        failed.is_empty(),
        "these parts fail: {}. If users gain by the break, see \"Compatibility\" in CONTRIBUTING.md",
        failed.join(", ")
    );
    Ok(())
}
