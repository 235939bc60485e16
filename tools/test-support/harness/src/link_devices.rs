//! Simulated devices under the real links, on embassy's mock clock.

pub mod can_bus;
pub mod ethernet;
pub mod executor;
pub mod lora_chip;
