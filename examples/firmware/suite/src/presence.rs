//! Failure detection among three devices, one of which stops responding.

use clocks::{Duration, Instant};
use membership_core::swim::{Config, Event, Swim};

type Device = Swim<u16, 4>;

/// Bytes in a packet of the radio.
const PACKET: usize = 48;
const TENTH: Duration = Duration::from_millis(100);

/// All find each other through the first one. After ten seconds the last one is silent, and the others notice.
///
/// # Errors
///
/// Who did not notice what.
pub(crate) fn run() -> Result<(), &'static str> {
    let mut now = Instant::ZERO;
    let mut devices = [0, 1, 2].map(|me| Device::new(now, me, [], Config::new(0), me.into()));
    for device in devices.iter_mut().skip(1) {
        device.join(now, 0).map_err(|_| "there is no room")?;
    }
    let (mut joined, mut failed) = (0, 0);
    for tenth in 0..300 {
        now = now.saturating_add(TENTH);
        let speaking = if tenth < 100 { 3 } else { 2 };
        for me in 0..speaking {
            let mut packet = [0; PACKET];
            devices[me].handle_timeout(now);
            while let Some((to, frame)) = devices[me].poll_transmit(&mut packet) {
                let to = devices[..speaking].get_mut(usize::from(to));
                let heard = to.map_or(Ok(()), |to| to.handle_frame(now, frame));
                heard.map_err(|_| "a frame was refused")?;
            }
            while let Some(event) = devices[me].poll_event() {
                joined += u8::from(matches!(event, Event::Joined(_)));
                failed += u8::from(event == Event::Failed(2));
            }
        }
    }
    match (joined, failed) {
        (6, 2) => Ok(()),
        (6, _) => Err("a silent device was not noticed"),
        _ => Err("the devices did not find each other"),
    }
}
