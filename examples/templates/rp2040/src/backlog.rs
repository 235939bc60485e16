//! Makes the W5500's driver read until the chip is empty.
//!
//! embassy-net-wiznet 0.3 clears the interrupt and reads one frame. If several have arrived, the
//! chip need not interrupt again, and the others would wait for later traffic. So [`Bus`] notes
//! whether the driver's last look at the chip has found a frame, and [`Interrupt`] counts as active
//! until one has found none.

use core::convert::Infallible;
use core::sync::atomic::AtomicBool;
use core::sync::atomic::Ordering::Relaxed;

use embassy_rp::gpio::Input;
use embedded_hal::digital;
use embedded_hal_async::digital::Wait;
use embedded_hal_async::spi::{self, Operation, SpiDevice};

/// The address of `Sn_RX_RSR`, the number of received bytes.
const RECEIVED_SIZE: &[u8] = &[0x00, 0x26];
/// The control byte that reads a register of socket 0.
const READ_SOCKET: &[u8] = &[0x08];

/// Only the driver's task uses it.
static MAY_HAVE_FRAMES: AtomicBool = AtomicBool::new(false);

/// The W5500 on its SPI bus.
pub struct Bus<D>(pub D);

impl<D: SpiDevice> spi::ErrorType for Bus<D> {
    type Error = D::Error;
}

impl<D: SpiDevice> SpiDevice for Bus<D> {
    async fn transaction(&mut self, operations: &mut [Operation<'_, u8>]) -> Result<(), D::Error> {
        self.0.transaction(operations).await?;
        if let [
            Operation::Write(RECEIVED_SIZE),
            Operation::Write(READ_SOCKET),
            Operation::Read(size) | Operation::TransferInPlace(size),
        ] = operations
        {
            MAY_HAVE_FRAMES.store(**size != [0, 0], Relaxed);
        }
        Ok(())
    }
}

/// The W5500's interrupt pin. The driver only waits for it to be low.
pub struct Interrupt(pub Input<'static>);

impl digital::ErrorType for Interrupt {
    type Error = Infallible;
}

impl Wait for Interrupt {
    async fn wait_for_low(&mut self) -> Result<(), Infallible> {
        if !MAY_HAVE_FRAMES.load(Relaxed) {
            self.0.wait_for_low().await;
        }
        Ok(())
    }

    async fn wait_for_high(&mut self) -> Result<(), Infallible> {
        Wait::wait_for_high(&mut self.0).await
    }

    async fn wait_for_rising_edge(&mut self) -> Result<(), Infallible> {
        Wait::wait_for_rising_edge(&mut self.0).await
    }

    async fn wait_for_falling_edge(&mut self) -> Result<(), Infallible> {
        Wait::wait_for_falling_edge(&mut self.0).await
    }

    async fn wait_for_any_edge(&mut self) -> Result<(), Infallible> {
        Wait::wait_for_any_edge(&mut self.0).await
    }
}
