//! Builds and links the firmware templates, each copied out of the repository as their README says.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use object::read::elf::{ElfFile32, ProgramHeader};
use object::{Endianness, Object, ObjectSymbol};

use crate::sysroot::{CORTEX_M0, CORTEX_M4, Sysroot};
use crate::tools::{self, Context, Scratch};

pub(crate) const FOLDER: &str = "examples/templates";
/// The board template of the `device` crate. It is only compiled.
pub(crate) const SUPERSEDED: &str = "examples/nrf52840";
/// Each template has its own copy of these, so that it stands alone.
const SHARED_FILES: [&str; 4] = [".gitignore", "build.rs", "src/board.rs", "src/lamp.rs"];

struct Template {
    chip: &'static str,
    target: &'static str,
    /// The address of the flash driver's offset 0.
    flash_start: u64,
    /// Each program, with the partitions that it uses.
    programs: &'static [(&'static str, &'static [&'static str])],
}

const TEMPLATES: [Template; 3] = [
    Template {
        chip: "nrf52840",
        target: CORTEX_M4,
        flash_start: 0,
        programs: &[("lamp-nrf52840", &["journal"]), ("settings", &["settings"])],
    },
    Template {
        chip: "stm32g474",
        target: CORTEX_M4,
        flash_start: 0x0800_0000,
        programs: &[("lamp-stm32g474", &["journal"])],
    },
    Template {
        chip: "rp2040",
        target: CORTEX_M0,
        flash_start: 0x1000_0000,
        programs: &[("lamp-rp2040", &["journal"])],
    },
];

pub(crate) fn step(context: &Context) -> Result<()> {
    let sysroot = Sysroot::prepare(context)?;
    let (folder, output) = (context.root.join(FOLDER), context.target.join("templates"));
    let commands = copy_commands(&fs::read_to_string(folder.join("README.md"))?);
    shared_files_are_equal(&folder)?;
    for (index, template) in TEMPLATES.iter().enumerate() {
        let scratch = Scratch::new(&format!("template-{}", template.chip))?;
        let mut shell = Command::new("sh");
        shell.args(["-ec", &commands]).current_dir(scratch.path());
        shell.env("QUORATE", &context.root);
        context.run(shell.env("CHIP", template.chip))?;

        let copy = scratch.path().join("lamp");
        let build = || {
            let mut cargo = sysroot.cargo(context, &["build", "--release", "--color=never"]);
            cargo.current_dir(&copy).env("CARGO_TARGET_DIR", &output);
            cargo.env("CARGO_PROFILE_RELEASE_DEBUG", "0");
            cargo.env("NODE_ID", "1").env_remove("GROUP_KEY_FILE");
            cargo
        };
        let (success, log) = tools::capture(&mut build())?;
        // This is how cargo sums up a crate's warnings.
        let is_clean = success && !log.contains(") generated ");
        ensure!(is_clean, "{} has errors or warnings:\n{log}", template.chip);
        for (program, partitions) in template.programs {
            let elf = fs::read(output.join(template.target).join("release").join(program))?;
            let bytes = flash_bytes(&elf, template.flash_start, partitions).context(*program)?;
            println!("   {program}: {bytes} bytes of flash, none in its partitions");
        }
        // All have the same build script.
        if index == 0 {
            bad_identities_are_refused(&copy, build)?;
        }
    }
    let mut check = sysroot.cargo(context, &["check", "--release", "--target", CORTEX_M4]);
    context.run(check.current_dir(context.root.join(SUPERSEDED)))
}

/// The README's first block of commands, without those that need the network or a board.
fn copy_commands(readme: &str) -> String {
    let block = readme.lines().skip_while(|line| *line != "```sh").skip(1);
    let lines = block.take_while(|line| *line != "```");
    let lines = lines.filter(|line| !line.contains("cargo run") && !line.starts_with("rustup "));
    lines.collect::<Vec<_>>().join("\n")
}

fn shared_files_are_equal(folder: &Path) -> Result<()> {
    for file in SHARED_FILES {
        let [first, others @ ..] = TEMPLATES.map(|it| folder.join(it.chip).join(file));
        for other in others {
            let is_equal = fs::read(&first)? == fs::read(&other)?;
            ensure!(is_equal, "{first:?} and {other:?} must be equal");
        }
    }
    Ok(())
}

/// The bytes that flashing writes. They all lie in front of the partitions, which are not empty.
fn flash_bytes(elf: &[u8], flash_start: u64, partitions: &[&str]) -> Result<u64> {
    let elf = ElfFile32::<Endianness>::parse(elf)?;
    let (mut bytes, mut image_end) = (0, 0);
    for header in elf.elf_program_headers() {
        let len = u64::from(header.p_filesz(elf.endian()));
        if header.p_type(elf.endian()) == object::elf::PT_LOAD && len > 0 {
            bytes += len;
            image_end = image_end.max(u64::from(header.p_paddr(elf.endian())) + len);
        }
    }
    ensure!(bytes > 0, "the image is empty");
    for partition in partitions {
        let address = |side: &str| {
            let name = format!("__{partition}_{side}");
            let symbol = elf.symbol_by_name(&name).context(name)?;
            anyhow::Ok(flash_start + symbol.address())
        };
        let (start, end) = (address("start")?, address("end")?);
        ensure!(
            image_end <= start && start < end,
            "the image ends at {image_end:#x}, and {partition} is {start:#x}..{end:#x}"
        );
    }
    Ok(bytes)
}

fn bad_identities_are_refused(copy: &Path, build: impl Fn() -> Command) -> Result<()> {
    fs::write(copy.join("short.key"), [0x80; 31])?;
    fs::write(copy.join("zeros.key"), [0; 32])?;
    for (name, value, expected) in [
        ("GROUP_KEY_FILE", "missing.key", "cannot be read"),
        ("GROUP_KEY_FILE", "short.key", "has 31 bytes"),
        ("GROUP_KEY_FILE", "zeros.key", "instead of random bytes"),
        ("NODE_ID", "", "set NODE_ID"),
        ("NODE_ID", "255", "set NODE_ID"),
    ] {
        let (success, log) = tools::capture(build().env(name, value))?;
        let is_refused = !success && log.contains(expected);
        ensure!(is_refused, "{name}={value} is not refused:\n{log}");
    }
    println!("   a missing or bad key or id is a build error");
    Ok(())
}
