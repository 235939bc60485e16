//! Checks the product template: its README, its tool, its logic on the host, and its updates.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};

use super::copy::{self, TemplateCopy};
use super::{PRODUCT, emulator};
use crate::tools::{self, Context};

/// The name, the release and the edit of each faulty image.
const BAD_IMAGES: [(&str, u32, [&str; 3]); 5] = [
    (
        "hanging",
        2,
        [
            "src/supervision.rs",
            "Timer::after(RECOVERED_AFTER).await;",
            "Timer::after_secs(10).await; while RECOVERED_AFTER.as_secs() > 0 {}",
        ],
    ),
    (
        "wrong-key",
        3,
        ["src/main.rs", "identity.key()", "&[0x87; 32]"],
    ),
    ("no-downgrade", 4, ["src/state.rs", "Some((0,", "Some((1,"]),
    // The state fits until it records the board of a press.
    ("outgrown", 3, ["src/main.rs", "2048, 512,", "2048, 7,"]),
    (
        "forgetful",
        2,
        [
            "src/state.rs",
            "self.last_board = Some(board);",
            "self.last_board = None; let _ = board;",
        ],
    ),
];

const TURNS: &str = "logic/src/turns.rs";
const UPDATER: &str = "logic/src/updater.rs";
const BOOT: &str = "logic/src/boot.rs";
const URGENT: &str = "logic/src/urgent.rs";
/// Each edit, with the message of the check that must catch it.
const PLANTED_BUGS: [([&str; 3], &str); 15] = [
    (
        [TURNS, "command.number != self.number", "false"],
        "a voter has no fresh command",
    ),
    (
        [
            UPDATER,
            "Step::Wait(Reason::TurnOf(board))",
            "execute(turns, Action::End)",
        ],
        "a swap out of turn",
    ),
    (
        [UPDATER, "!is_fresh", "false"],
        "a voter has no fresh command",
    ),
    (
        [UPDATER, "self.start.boot == Boot::OnTrial", "false"],
        "two boards update at once",
    ),
    (
        [UPDATER, "!voters.contains(&board)", "false"],
        "the turn is not passed on",
    ),
    (
        [UPDATER, "voters.len() < VOTERS_MIN", "false"],
        "a swap costs the majority",
    ),
    (
        [UPDATER, "Action::Fail", "Action::End"],
        "a failed image spreads",
    ),
    (
        [
            UPDATER,
            "if turn.has_answer_of(self.start.board)",
            "if true",
        ],
        "confirmed before it has rejoined",
    ),
    (
        [UPDATER, "is_ready &&", ""],
        "a swap while a board lacks the image",
    ),
    (
        [UPDATER, "&& !turn.has_answer_of(self.start.board)", ""],
        "a useless command wears the flash",
    ),
    (
        [BOOT, "state.write(mark, &ZEROS).or(Err(FlashFailed))?;", ""],
        "stays ... FAILED",
    ),
    ([BOOT, "renew_request(state)?;", ""], "stays ... FAILED"),
    (
        [BOOT, "=> return confirm(state)", "=> return Ok(())"],
        "a swap that is not due",
    ),
    (
        [BOOT, " state,\n", " state: self.state(),\n"],
        "a mixed image runs",
    ),
    (
        [BOOT, "&& self.previous().is_none()", "&& false"],
        "a mixed image runs",
    ),
];
/// The same for the tests of urgent images.
const PLANTED_URGENT_BUGS: [([&str; 3], &str); 5] = [
    (
        [BOOT, "!is_written(state, FIRST_COPY_MARK)", "false"],
        "the urgent image is lost",
    ),
    (
        [BOOT, "!attempts.have_begun()", "true"],
        "a failed image is tried again",
    ),
    ([BOOT, "self.confirm()?;", ""], "the urgent image is lost"),
    (
        [
            BOOT,
            "&& attempts.is_some_and(|attempts| attempts.have_begun())",
            "&& attempts.is_some()",
        ],
        "ordinary_trial ... FAILED",
    ),
    (
        [
            URGENT,
            "word(0)? == mark(checksum)[..WORD_BYTES]",
            "word(0)?[..4] == MAGIC",
        ],
        "a mark outlives its image",
    ),
];

/// Follows the README to an updated group and to a mended one, and then runs the emulated tests.
pub(super) fn check(context: &Context) -> Result<()> {
    let readme = context.read(&format!("{PRODUCT}/README.md"))?;
    let copy = TemplateCopy::new(context, "product", &copy::commands(&readme, "cp -R")?)?;
    let builds = [
        copy::commands(&readme, "--out board")?,
        copy::commands(&readme, "RELEASE=2")?,
        copy::commands(&readme, "RELEASE=3")?,
    ];
    let images = copy::images(&copy, "product", (&builds, BAD_IMAGES), |folder| {
        copy.run(&builds.join("\n"))?;
        copy.run("cargo stage release-4.elf --out release-4.bin")?;
        for (name, release, edit) in BAD_IMAGES {
            let commands = format!(
                "RELEASE={release} cargo build --release --bin lamp
                 cp target/thumbv7em-none-eabihf/release/lamp release-{name}.elf
                 cargo stage release-{name}.elf --out release-{name}.bin
                 cargo stage release-{name}.elf --out urgent-{name}.bin --urgent"
            );
            copy.with_edit(edit, || copy.run(&commands).map(drop))?;
        }
        copy_files(&copy.path(""), folder)
    })?;
    copy_files(&images, &copy.path(""))?;

    tool_writes_through_the_probe(&copy, &readme)?;
    logic_catches_planted_bugs(&copy)?;
    let mut tests = emulator(context, "product.py")?;
    let python = format!("'{}' -B", tests.get_program().display());
    for (first, last) in [(1, 2), (3, 4)] {
        let session = copy::commands(&readme, &format!("flash all release-{first}.elf"))?;
        let log = copy.run(&session.replace(".venv/bin/python", &python))?;
        let status = format!("runs release-{last}, and its LED is on");
        let updated = log.matches(&status).count();
        ensure!(updated == 3, "the README does not update the group:\n{log}");
    }
    println!("   the product's README leads to an updated group, and mends a crashing one");
    context.stream(tests.arg(&images))?;
    context.stream(emulator(context, "outages.py")?.arg(&images))
}

/// Copies the programs, the updates, the pages and their key.
fn copy_files(from: &Path, to: &Path) -> Result<()> {
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        let kind = Path::new(&name).extension().unwrap_or_default();
        if kind == "elf" || kind == "bin" || kind == "key" {
            fs::copy(from.join(&name), to.join(&name))?;
        }
    }
    Ok(())
}

fn logic_catches_planted_bugs(copy: &TemplateCopy<'_>) -> Result<()> {
    copy.run("cargo test-logic")?;
    let ordinary = PLANTED_BUGS.map(|bug| {
        (
            bug,
            if bug.0[0] == BOOT {
                "swap::"
            } else {
                "turns::"
            },
        )
    });
    let urgent = PLANTED_URGENT_BUGS.map(|bug| (bug, "urgent::"));
    for ((edit, message), tests) in ordinary.into_iter().chain(urgent) {
        let command = format!("cargo test-logic --test all {tests}");
        copy.with_edit(edit, || copy.expect_failure(&command, message))?;
    }
    println!(
        "   the product's logic passes its tests, which catch {} planted bugs",
        PLANTED_BUGS.len() + PLANTED_URGENT_BUGS.len()
    );
    Ok(())
}

/// A script stands in for probe-rs, and keeps each binary file under the name of its address.
fn tool_writes_through_the_probe(copy: &TemplateCopy<'_>, readme: &str) -> Result<()> {
    let probe = "#!/bin/sh\n[ \"$7\" != --base-address ] || cp \"$9\" \"$8\"\n";
    tools::script(&copy.path("probe/probe-rs"), probe)?;
    copy.run(&format!(
        "PATH=$PWD/probe:$PATH\n{}\n{}\ncmp 0x0803f000 board-1.bin\ncmp 0x0803f800 release-2.bin",
        copy::commands(readme, "probe-rs erase")?,
        copy::commands(readme, "probe-rs attach")?,
    ))?;
    copy.run(&format!(
        "PATH=$PWD/probe:$PATH\n{}\ncmp 0x0803f800 urgent-4.bin",
        copy::commands(readme, "--urgent release-4.elf")?,
    ))?;
    for (arguments, message) in [
        ("provision 300 1,2,3 group.key --out x.bin", "from 1 to 254"),
        (
            "provision 1 1,2,3 Cargo.toml --out x.bin",
            "32 random bytes",
        ),
        (
            "provision 1 1,2,3 group.key --out group.key",
            "a file of its own",
        ),
        ("stage bootloader.elf --out x.bin", "is not the program"),
        ("stage --urgent --out x.bin", "usage:"),
    ] {
        copy.expect_failure(&format!("cargo {arguments}"), message)?;
    }
    Ok(())
}
