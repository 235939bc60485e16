//! Tests that the header matches this crate, and that a C node works in a group with Rust nodes.
//! The other C tests are in `tests/`.

#[cfg(unix)]
mod header;
#[cfg(unix)]
mod mixed;

use core::ffi::c_void;

use raft_driver::flashlog::OpenError;
use raft_driver::runner::{Preset, Settings};
use raft_driver::{Duration, NodeId};

use crate::error::{self, Error};
use crate::types::{LINK_CAN, LINK_ETHERNET, LINK_IEEE802154, LINK_LORA, ON_BATTERY, Timers};

/// The state machine of these tests. It adds up the lengths of the commands, and returns the sum.
#[unsafe(no_mangle)]
extern "C" fn quorate_app_apply(state: *mut c_void, _: *const c_void, len: usize) -> u32 {
    // SAFETY: the state is aligned and long enough.
    let sum = unsafe { &mut *state.cast::<u32>() };
    *sum += len as u32;
    *sum
}

#[test]
fn timers_give_raft_the_settings_of_their_preset() {
    let new = || Settings::new(NodeId::new(1), &[], &[7; 32], 1);
    // Returns the `Debug` text of the Raft configuration that the settings produce.
    let describe = |settings: Settings<'_>| {
        let mut text = std::string::String::new();
        let _ = settings.raft(|raft| {
            text = std::format!("{:?}", raft.clone().build().unwrap());
            raft
        });
        text
    };

    for (link, rate, preset) in [
        (LINK_ETHERNET, 0, Preset::ethernet()),
        (LINK_CAN, 250_000, Preset::can(250_000, 5).unwrap()),
        (LINK_IEEE802154, 0, Preset::ieee802154(5)),
        (LINK_LORA, 8000, Preset::lora(Duration::from_millis(8), 5)),
    ] {
        for (link, preset) in [(link, preset), (link + ON_BATTERY, preset.on_battery())] {
            let timers = Timers::preset(link, rate, 5).unwrap();
            assert_eq!(
                describe(timers.apply(new())),
                describe(new().preset(preset))
            );
        }
    }
}

#[test]
fn error_for_a_journal_of_version_1_does_not_advise_erasing_it() {
    let error = Error::from(OpenError::<()>::NeedsMigration);
    let text = error::text(error as _).to_str().unwrap();
    assert!(text.contains("version 1") && !text.contains("erase"));
}
