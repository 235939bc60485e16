//! What the bootloader and the lamp share. Neither has run on hardware.
#![no_std]

pub mod ecc;
pub mod watchdog;

use defmt_rtt as _;
// The HAL's timer interrupt refers to it, also in the bootloader.
use embassy_executor as _;
