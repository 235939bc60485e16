//! Time for the links that wait for a bus or a channel.
//!
//! [`Timer`] hides the executor's clock from the links, and has implementations for embassy and
//! tokio. The module also has the two ways in which links wait: with a deadline, and by yielding.

use clocks::Instant;

/// A monotonic clock that a task can sleep on.
#[expect(async_fn_in_trait, reason = "embedded executors do not need `Send`")]
pub trait Timer {
    /// The current time.
    fn now(&self) -> Instant;

    /// Returns once `deadline` has passed.
    async fn sleep_until(&mut self, deadline: Instant);
}

/// The [`Timer`] of `embassy-time`.
#[cfg(feature = "embassy-time")]
#[derive(Clone, Copy, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct EmbassyTimer;

#[cfg(feature = "embassy-time")]
impl Timer for EmbassyTimer {
    fn now(&self) -> Instant {
        Instant::from_micros(embassy_time::Instant::now().as_micros())
    }

    async fn sleep_until(&mut self, deadline: Instant) {
        // The conversion to ticks rounds down and can overflow, so this sleeps in bounded steps.
        const STEP_MICROS_MAX: u64 = 1 << 32;
        while self.now() < deadline {
            let left = deadline.saturating_since(self.now()).as_micros();
            embassy_time::Timer::after_micros(left.min(STEP_MICROS_MAX)).await;
        }
    }
}

/// The [`Timer`] of tokio. It counts from its creation.
#[cfg(feature = "tokio")]
#[derive(Clone, Copy)]
pub struct TokioTimer(tokio::time::Instant);

#[cfg(feature = "tokio")]
opaque!([] TokioTimer, "TokioTimer");

#[cfg(feature = "tokio")]
impl Default for TokioTimer {
    fn default() -> Self {
        Self(tokio::time::Instant::now())
    }
}

#[cfg(feature = "tokio")]
impl Timer for TokioTimer {
    fn now(&self) -> Instant {
        Instant::from_micros(u64::try_from(self.0.elapsed().as_micros()).unwrap_or(u64::MAX))
    }

    async fn sleep_until(&mut self, deadline: Instant) {
        while self.now() < deadline {
            let left = deadline.saturating_since(self.now()).as_micros();
            tokio::time::sleep(core::time::Duration::from_micros(left)).await;
        }
    }
}

#[cfg(all(feature = "embassy-time", feature = "lora"))]
impl embedded_hal::delay::DelayNs for EmbassyTimer {
    fn delay_ns(&mut self, nanos: u32) {
        embassy_time::Delay.delay_ns(nanos);
    }
}

#[cfg(any(feature = "can", feature = "embassy-net", feature = "lora"))]
pub(crate) use waiting::until;
#[cfg(any(feature = "can", feature = "lora"))]
pub(crate) use waiting::yield_now;

#[cfg(any(feature = "can", feature = "embassy-net", feature = "lora"))]
mod waiting {
    use core::future::poll_fn;
    use core::pin::pin;
    use core::task::Poll;

    use super::{Instant, Timer};

    /// Returns the output of `work`, or `None` if the deadline passes first. `work` is polled at
    /// least once.
    pub(crate) async fn until<T>(
        timer: &mut impl Timer,
        deadline: Instant,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut work = pin!(work);
        let mut sleep = pin!(timer.sleep_until(deadline));
        poll_fn(|context| match work.as_mut().poll(context) {
            Poll::Ready(output) => Poll::Ready(Some(output)),
            Poll::Pending => sleep.as_mut().poll(context).map(|()| None),
        })
        .await
    }

    /// Lets other tasks run, so that hardware which is always ready does not starve them.
    #[cfg(any(feature = "can", feature = "lora"))]
    pub(crate) fn yield_now() -> impl Future<Output = ()> {
        let mut has_yielded = false;
        poll_fn(move |context| {
            if core::mem::replace(&mut has_yielded, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
    }
}
