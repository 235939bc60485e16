//! All tests of files, in one program.

mod background;
mod bodies;
mod chunk_files;
mod clients;
mod directories;
mod divergence;
mod faults;
mod formats;
mod limits;
mod metadata;
mod model;
mod operations;
mod protocol;
mod recovered_metadata;
mod recovery;
mod requests;
mod settings;
mod simulation;
mod split;
mod succession;
mod support;
mod upgrade;
#[cfg(target_os = "linux")]
mod wrong_clocks;

#[test]
fn command_line_is_as_promised() {
    command_lines::check::<files::cli::Cli>("files");
}
mod writes;
