//! The subcommand `completions SHELL` of the servers, which prints a script for tab completion.
//!
//! A server adds [`Completions`] to its `clap` subcommands, and calls [`Completions::print`].

use std::io::{self, Write as _};

use clap::{Args, CommandFactory};
use clap_complete::Shell;

/// The arguments of the subcommand.
#[derive(Debug, Args)]
pub struct Completions {
    /// The shell that will read the script.
    shell: Shell,
}

impl Completions {
    /// Prints the completion script of a program. `Arguments` is the type of its whole command
    /// line.
    ///
    /// # Errors
    /// The standard output cannot be written.
    pub fn print<Arguments: CommandFactory>(&self) -> io::Result<()> {
        let mut command = Arguments::command();
        let name = command.get_name().to_owned();
        // Generate the script into memory first, because the generator panics on a closed pipe.
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut command, name, &mut script);
        io::stdout().write_all(&script)
    }
}
