//! Builds the firmware templates outside the repository, as their READMEs say, and runs them on
//! emulated chips.

mod copy;
mod esp32c3;
mod product;

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use object::read::elf::{ElfFile32, ProgramHeader};
use object::{Endianness, Object, ObjectSymbol};

use crate::install;
use crate::sysroot::{CORTEX_M0, CORTEX_M4};
use crate::tools::{self, Context};
use copy::TemplateCopy;

pub(crate) const FOLDER: &str = "examples/templates";
pub(crate) const PRODUCT: &str = "examples/templates/product";
pub(crate) const ESP32C3: &str = "examples/templates/esp32c3";
const EMULATOR: &str = "tools/test-support/emulator";
/// Each template has its own copy of these, so that it stands alone.
const SHARED_FILES: [&str; 4] = [".gitignore", "build.rs", "src/board.rs", "src/lamp.rs"];
/// The product shares these with the plain template for its chip.
const CHIP_FILES: [&str; 3] = ["src/can.rs", "src/clocks.rs", "src/ecc.rs"];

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
    let _alone = tools::alone(&context.build_folder("templates")?)?;
    shared_files_are_equal(&context.root.join(FOLDER))?;
    for template in &TEMPLATES {
        template.run(context, "check")?;
    }
    // All have the same build script.
    bad_identities_are_refused(&TEMPLATES[0].copy(context)?)?;
    product::check(context)?;
    rtic_program_links(context)?;
    // It comes last, because it is skipped where the compiler has no `alloc` for bare metal.
    esp32c3::run(context, "check")
}

/// `cargo xtask emulate`: shows or checks one template. `rtic` is only linked.
pub(crate) fn main(context: &Context, arguments: &[String]) -> Result<()> {
    const USAGE: &str = "usage: cargo xtask emulate [esp32c3 | nrf52840 | rp2040 | stm32g474] [--check]\n\
        or: cargo xtask emulate (product | rtic) --check\n\
        To watch an update, follow examples/templates/product/README.md.";
    let _alone = tools::alone(&context.build_folder("templates")?)?;
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let (chip, mode) = match arguments[..] {
        [] => ("stm32g474", "show"),
        ["--check"] => ("stm32g474", "check"),
        ["product", "--check"] => return product::check(context),
        ["rtic", "--check"] => return rtic_program_links(context),
        [chip] => (chip, "show"),
        [chip, "--check"] => (chip, "check"),
        _ => bail!(USAGE),
    };
    if chip == "esp32c3" {
        return esp32c3::run(context, mode);
    }
    let template = TEMPLATES.iter().find(|template| template.chip == chip);
    template.context(USAGE)?.run(context, mode)
}

impl Template {
    fn copy<'a>(&self, context: &'a Context) -> Result<TemplateCopy<'a>> {
        let readme = context.read(&format!("{FOLDER}/README.md"))?;
        TemplateCopy::new(context, self.chip, &copy::commands(&readme, "cp -R")?)
    }

    /// Runs `lamps.py` in one of its modes.
    fn run(&self, context: &Context, mode: &str) -> Result<()> {
        let mut lamps = emulator(context, "lamps.py")?;
        if self.chip == "rp2040" {
            let home = context.build_folder("emulator")?;
            let modules = install::node(&home, &["rp2040js@1.4.3"], "require('rp2040js')")?;
            lamps.env("NODE_PATH", modules);
        }
        let copy = self.copy(context)?;
        let images = copy::images(&copy, self.chip, self.programs, |to| self.build(&copy, to))?;
        context.stream(lamps.args([mode, self.chip]).arg(images))
    }

    /// Builds all programs for the first board, and the lamp for the other two.
    fn build(&self, copy: &TemplateCopy<'_>, images: &Path) -> Result<()> {
        let built = copy.path(&format!("target/{}/release", self.target));
        copy.run("NODE_ID=1 cargo build --release")?;
        for (program, partitions) in self.programs {
            let elf = fs::read(built.join(program))?;
            let bytes = flash_bytes(&elf, self.flash_start, partitions).context(*program)?;
            println!("   {program}: {bytes} bytes of flash, none in its partitions");
        }
        let lamp = format!("lamp-{}", self.chip);
        for id in 1..=3 {
            copy.run(&format!("NODE_ID={id} cargo build --release --bin {lamp}"))?;
            fs::copy(built.join(&lamp), images.join(format!("lamp-{id}.elf")))?;
        }
        Ok(())
    }
}

/// The command that runs a script of the emulator, whose packages are installed first.
fn emulator(context: &Context, script: &str) -> Result<Command> {
    let requirements = context.read(&format!("{EMULATOR}/requirements.txt"))?;
    let packages: Vec<&str> = requirements.lines().collect();
    let home = context.build_folder("emulator")?;
    let mut python = Command::new(install::python(
        &home,
        &packages,
        "import unicorn, elftools",
    )?);
    python.arg("-B").arg(format!("{EMULATOR}/{script}"));
    python.current_dir(&context.root);
    Ok(python)
}

fn shared_files_are_equal(folder: &Path) -> Result<()> {
    for (template, files) in [
        ("nrf52840", &SHARED_FILES[..]),
        ("rp2040", &SHARED_FILES),
        ("product", &CHIP_FILES),
    ] {
        for file in files {
            let [one, other] = ["stm32g474", template].map(|name| folder.join(name).join(file));
            let is_equal = fs::read(&one)? == fs::read(&other)?;
            ensure!(is_equal, "{one:?} and {other:?} must be equal");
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

/// Follows the manual's section on RTIC, in a copy of the template for the STM32G474.
fn rtic_program_links(context: &Context) -> Result<()> {
    let manual = context.read("docs/hardware.md")?;
    let readme = context.read(&format!("{FOLDER}/README.md"))?;
    let copy = TemplateCopy::new(context, "stm32g474", &copy::commands(&readme, "cp -R")?)?;
    copy.run(&copy::commands(&manual, "cargo add rtic")?)?;
    let mut blocks = manual.split("```");
    let program = blocks.find_map(|block| block.strip_prefix("rust\n"));
    let main = fs::read_to_string(copy.path("src/main.rs"))?;
    let (start, _) = main
        .split_once("#[embassy_executor::main]")
        .context("main")?;
    let start = start.replace("use embassy_executor::Spawner;\n", "");
    fs::write(
        copy.path("src/main.rs"),
        start + program.context("a Rust block")?,
    )?;
    copy.run("NODE_ID=1 cargo build --release")?;
    println!("   the manual's program for RTIC links");
    Ok(())
}

fn bad_identities_are_refused(copy: &TemplateCopy<'_>) -> Result<()> {
    fs::write(copy.path("short.key"), [0x80; 31])?;
    fs::write(copy.path("zeros.key"), [0; 32])?;
    for (name, value, expected) in [
        ("GROUP_KEY_FILE", "missing.key", "cannot be read"),
        ("GROUP_KEY_FILE", "short.key", "has 31 bytes"),
        ("GROUP_KEY_FILE", "zeros.key", "instead of random bytes"),
        ("NODE_ID", "", "set NODE_ID"),
        ("NODE_ID", "255", "set NODE_ID"),
    ] {
        let build = format!("NODE_ID=1 {name}={value} cargo build --release");
        copy.expect_failure(&build, expected)?;
    }
    println!("   a missing or bad key or id is a build error");
    Ok(())
}
