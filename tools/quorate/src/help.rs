//! Parses the command line. The help lists the commands under headings, which clap cannot do.

use clap::{CommandFactory as _, FromArgMatches as _};

use crate::arguments::Arguments;

/// Each heading, behind the first command below it.
const HEADINGS: [(&str, &str); 4] = [
    ("status", "Commands"),
    ("groups", "Commands only for a host of many groups"),
    ("maintenance", "Commands for disasters"),
    ("check", "Commands for a backup, which need no node"),
];

/// Returns the arguments, or exits with the help or an error.
pub(crate) fn parse() -> Arguments {
    let command = Arguments::command();
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for subcommand in command.get_subcommands() {
        let name = subcommand.get_name();
        if let Some((_, heading)) = HEADINGS.iter().find(|(first, _)| *first == name) {
            template += &format!("\n{heading}:\n");
        }
        let about = subcommand.get_about().cloned().unwrap_or_default();
        template += &format!("  {name:12} {about}\n");
    }
    template += "\nArguments:\n{positionals}\n\nOptions:\n{options}{after-help}";
    let matches = command.help_template(template).get_matches();
    Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
}
