//! Runs the template for the ESP32-C3 on emulated chips, and its logic on the host.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};

use super::copy::{self, TemplateCopy};
use super::{ESP32C3, bad_identities_are_refused, emulator};
use crate::tools::{self, Context};

const IMAGES: [&str; 3] = ["lamp-1.elf", "lamp-2.elf", "lamp-3.elf"];
const PARTITIONS: &str = "partitions.csv";
const LAMP: &str = "src/lamp.rs";
const LOGIC: &str = "logic/src/lib.rs";
const MAIN: &str = "src/main.rs";
const RADIO: &str = "src/radio.rs";

/// A file, a text in it, and its replacement.
type Edit = [&'static str; 3];

struct PlantedBug {
    edit: Edit,
    /// The boards that get it. Each costs a build, and the first board becomes the leader.
    ids: &'static str,
    /// The case of `esp_now.py` that must fail, and a text in its output.
    case: &'static str,
    message: &'static str,
}

const PLANTED_BUGS: [PlantedBug; 12] = [
    PlantedBug {
        edit: [PARTITIONS, "0x3f8000", "0x3f7800"],
        ids: "",
        case: "new_boards_form_a_group",
        message: "the node has stopped",
    },
    PlantedBug {
        edit: [MAIN, "GPIO9", "GPIO5"],
        ids: "1",
        case: "each_button_switches_all_lamps",
        message: "all LEDs are on",
    },
    PlantedBug {
        edit: [
            RADIO,
            "ieee802154(SEEDS.len())",
            "ieee802154(20 * SEEDS.len())",
        ],
        ids: "2 3",
        case: "two_boards_go_on_without_their_leader",
        message: "agree on a leader",
    },
    PlantedBug {
        edit: [
            MAIN,
            "let storage",
            "flash.erase(pages.start, pages.end).unwrap(); let storage",
        ],
        ids: "1 2 3",
        case: "lamp_outlasts_a_power_cut_of_all",
        message: "all LEDs are on",
    },
    PlantedBug {
        edit: [RADIO, "let needed = frame.len();", PAIRING],
        ids: "2 3",
        case: "blank_replacement_gets_a_snapshot_and_votes",
        message: "from boards [1]",
    },
    PlantedBug {
        edit: [
            RADIO,
            "if needed <= FRAME_BYTES",
            "assert!(needed <= FRAME_BYTES);",
        ],
        ids: "1",
        case: "group_works_between_the_frames_of_a_neighbour",
        message: "panicked at src/radio.rs",
    },
    PlantedBug {
        edit: [RADIO, "map_err(Error::Driver)", "or(Err(Error::Closed))"],
        ids: "1",
        case: "group_works_while_sends_fail",
        message: "the node has stopped",
    },
    PlantedBug {
        edit: [RADIO, "from_millis(100)", "from_secs(3600)"],
        ids: "1",
        case: "leader_steps_down_on_a_jammed_channel_and_the_group_recovers",
        message: "the leader steps down",
    },
    // With these timers, the election timeout is shorter than an erase.
    PlantedBug {
        edit: [
            RADIO,
            "ieee802154(SEEDS.len())",
            "lora(raft_driver::Duration::from_micros(200), SEEDS.len())",
        ],
        ids: "1 2 3",
        case: "leader_outlasts_the_slowest_erases",
        message: "no erase costs the leader",
    },
    PlantedBug {
        edit: [RADIO, "COPIES: usize = 3", "COPIES: usize = 1"],
        ids: "1",
        case: "one_lost_frame_does_not_delay_a_press",
        message: "a quick press",
    },
    PlantedBug {
        edit: [
            MAIN,
            "let mut bytes = [0; 8];",
            "let mut bytes = [core::hint::black_box([0; 16_000])[0]; 8];",
        ],
        ids: "1",
        case: "stack_and_heap_keep_their_margins",
        message: "a margin of stack",
    },
    PlantedBug {
        edit: [MAIN, "64 * 1024", "20 * 1024"],
        ids: "1",
        case: "stack_and_heap_keep_their_margins",
        message: "a margin of heap",
    },
];

/// It accepts frames of board 1 only from the MAC address that has sent the first of them.
const PAIRING: &str = "
    use core::sync::atomic::{AtomicU32, Ordering::Relaxed};
    static PAIRED: AtomicU32 = AtomicU32::new(0);
    let address = u32::from_le_bytes(*received.info.src_address.last_chunk().unwrap());
    match (frame.first(), PAIRED.load(Relaxed)) {
        (Some(1), 0) => PAIRED.store(address, Relaxed),
        (Some(1), paired) if paired != address => continue,
        _ => {}
    }
    let needed = frame.len();";

/// These pad each command so much that its message needs two frames.
const LONG_COMMANDS: [Edit; 3] = [
    [
        LOGIC,
        "Command = Command;",
        "Command = (Command, [[u8; 29]; 6]);",
    ],
    [LOGIC, "command: Command)", "(command, _): Self::Command)"],
    [
        LAMP,
        "execute(&command)",
        "execute(&(command, [[0xa5; 29]; 6]))",
    ],
];

/// Runs `esp_now.py` in one of its modes.
pub(super) fn run(context: &Context, mode: &str) -> Result<()> {
    let mut cases = emulator(context, "esp_now.py")?;
    let readme = context.read(&format!("{ESP32C3}/README.md"))?;
    let copy = TemplateCopy::new(context, "esp32c3", &copy::commands(&readme, "cp -R")?)?;
    // The radio's driver needs a heap.
    copy.allow_alloc()?;
    let build = copy::commands(&readme, "for id in")?;
    let images = copy::images(&copy, "esp32c3", &build, |to| {
        copy.run(&build)?;
        copy_images(&copy.path(""), to)
    })?;
    context.stream(cases.arg(mode).arg(&images))?;
    if mode == "show" {
        return Ok(());
    }

    copy_images(&images, &copy.path(""))?;
    readme_lights_the_lamps(context, &copy, &readme)?;
    bad_identities_are_refused(&copy)?;
    copy.run("cargo test-logic")?;
    let edit = [
        LOGIC,
        "Command::SwitchOn => true",
        "Command::SwitchOn => !self.is_on",
    ];
    copy.with_edit(edit, || copy.expect_failure("cargo test-logic", "1 failed"))?;

    // Builds these boards' images again, and returns whether a case passes, and its output.
    let try_case = |ids: &str, case: &str| {
        copy.run(&build.replace("1 2 3", ids))?;
        let mut cases = emulator(context, "esp_now.py")?;
        // Each bug is known to be caught with the default seed.
        cases.env_remove("SEED").arg("check").arg(copy.path(""));
        tools::capture(cases.arg(case))
    };
    let [command, apply, execute] = LONG_COMMANDS;
    let long_commands_pass = || {
        let (success, log) = try_case("1 2 3", "long_commands_take_two_frames")?;
        ensure!(success, "long commands fail:\n{log}");
        Ok(())
    };
    copy.with_edit(command, || {
        copy.with_edit(apply, || copy.with_edit(execute, long_commands_pass))
    })?;
    println!("   ok  long commands take two frames");

    for bug in PLANTED_BUGS {
        let PlantedBug { case, message, .. } = bug;
        copy_images(&images, &copy.path(""))?;
        copy.with_edit(bug.edit, || {
            let (_, log) = try_case(bug.ids, case)?;
            let is_caught = log.contains(&format!("{case} fails")) && log.contains(message);
            ensure!(is_caught, "{case} does not fail with {message:?}:\n{log}");
            Ok(())
        })?;
        println!("   {case} catches its planted bug");
    }
    Ok(())
}

fn copy_images(from: &Path, to: &Path) -> Result<()> {
    for file in IMAGES.into_iter().chain([PARTITIONS, "group.key"]) {
        fs::copy(from.join(file), to.join(file))?;
    }
    Ok(())
}

fn readme_lights_the_lamps(context: &Context, copy: &TemplateCopy<'_>, readme: &str) -> Result<()> {
    let console = emulator(context, "console.py")?;
    let python = format!("'{}' -B", console.get_program().display());
    let session = copy::commands(readme, "console.py")?;
    let log = copy.run(&session.replace(".venv/bin/python", &python))?;
    let lit = log.matches("and its LED is on").count();
    ensure!(lit == 3, "the README does not light three LEDs:\n{log}");
    println!("   the ESP32-C3's README leads to three lit LEDs");
    Ok(())
}
