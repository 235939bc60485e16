//! The functions of `quorate.h`, which documents them. They check what can be checked of their
//! arguments, and turn results into codes.
//!
//! Each function that uses an existing node first finds it with `Node::at`. That refuses memory
//! that holds no node, and a re-entrant call from a callback: `Phase::Outside` allows no such call,
//! and `Phase::Notifying` allows one from the callback `done`.
//!
//! # Safety
//!
//! The caller keeps the header's rules: a pointer that is neither null nor misaligned is valid for
//! its type or its length, the node's memory is zeroed or holds what this library left there, no
//! other argument points into it, and one thread at a time uses it.

use core::ffi::{c_char, c_int, c_void};
use core::mem::offset_of;
use core::ptr::NonNull;

use raft_driver::Instant;

use crate::error::{self, Error};
use crate::host::PACKET_BYTES;
use crate::node::{Node, Phase, Request};
use crate::sizes::{COMMAND_BYTES, HASH};
use crate::types::{Config, Event, Info, Timers, event_text, node_id};

/// Runs the body of an API function, and returns 0 or its negative error code.
fn code(body: impl FnOnce() -> Result<(), Error>) -> c_int {
    body().map_or_else(|error| error as c_int, |()| 0)
}

/// Refuses a null or misaligned pointer. By the header's rules, any other pointer is valid.
fn checked<T>(pointer: *const T) -> Result<NonNull<T>, Error> {
    let pointer = NonNull::new(pointer.cast_mut()).filter(|pointer| pointer.is_aligned());
    pointer.ok_or(Error::Argument)
}

#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn quorate_preset(
    out: *mut Timers,
    link: u32,
    rate: u32,
    boards: u8,
) -> c_int {
    code(|| {
        let out = checked(out)?;
        let timers = Timers::preset(link, rate, boards.into()).ok_or(Error::Link)?;
        // SAFETY: `out` is checked, and so valid for its type.
        unsafe { out.write(timers) };
        Ok(())
    })
}

#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn quorate_init(
    node: *mut Node,
    bytes: usize,
    config: *const Config,
    config_bytes: usize,
) -> c_int {
    code(|| {
        checked(node)?;
        let config = checked(config)?;

        // The program may have been compiled with other sizes than this library.
        let sizes_fit = bytes >= size_of::<Node>() && config_bytes == size_of::<Config>();
        // SAFETY: `config` is checked and has the length of our type, of which every bit pattern is
        // valid.
        if !sizes_fit || unsafe { config.as_ref() }.sizes != HASH {
            return Err(Error::Sizes);
        }

        // SAFETY: the memory is zeroed or was left by this library.
        match unsafe { Node::at(node, Phase::Outside) } {
            // SAFETY: the memory is aligned, long enough and holds no node. The configuration has
            // our layout and lies outside it, and the header binds its callbacks.
            Err(Error::NoNode) => unsafe { Node::build(node, config.as_ref()) },
            Err(error) => Err(error),
            Ok(_) => Err(Error::Running),
        }
    })
}

#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn quorate_poll(
    node: *mut Node,
    now_us: u64,
    wake_us: *mut u64,
) -> c_int {
    code(|| {
        // SAFETY: the memory is zeroed or was left by this library.
        let node = unsafe { Node::at(node, Phase::Outside) }?;
        let wake_us = checked(wake_us)?;
        let wake = node.poll(Instant::from_micros(now_us))?;
        // SAFETY: `wake_us` is checked, and so valid for its type.
        unsafe { wake_us.write(wake.as_micros()) };
        // If the runner has stopped, in this poll or an earlier one, return its error.
        node.check_running().map(drop)
    })
}

#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn quorate_receive(
    node: *mut Node,
    from: u8,
    frame: *const c_void,
    len: usize,
) -> c_int {
    code(|| {
        // SAFETY: the memory is zeroed or was left by this library.
        let node = unsafe { Node::at(node, Phase::Outside) }?.check_running()?;
        let frame = checked(frame.cast::<u8>())?;
        if len > PACKET_BYTES {
            return Err(Error::Argument);
        }
        // SAFETY: `frame` is checked, and so valid for its length.
        let frame = unsafe { core::slice::from_raw_parts(frame.as_ptr(), len) };
        node.host.deliver(node_id(from)?, frame)
    })
}

#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn quorate_execute(
    node: *mut Node,
    token: u32,
    command: *const c_void,
    len: usize,
) -> c_int {
    code(|| {
        // SAFETY: the memory is zeroed or was left by this library.
        let node = unsafe { Node::at(node, Phase::Outside) }?;
        let bytes = checked(command.cast::<u8>())?;
        // SAFETY: `bytes` is checked, and so valid for its length.
        let bytes = || unsafe { core::slice::from_raw_parts(bytes.as_ptr(), len) };
        let bytes = (len <= COMMAND_BYTES).then(bytes).ok_or(Error::TooLarge)?;
        node.start(token, Request::Execute(node.command(bytes)?))
    })
}

#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn quorate_read(node: *mut Node, token: u32) -> c_int {
    // SAFETY: the memory is zeroed or was left by this library.
    code(|| unsafe { Node::at(node, Phase::Outside) }?.start(token, Request::Read))
}

#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn quorate_remove_member(
    node: *mut Node,
    token: u32,
    id: u8,
) -> c_int {
    // SAFETY: the memory is zeroed or was left by this library.
    code(|| unsafe { Node::at(node, Phase::Outside) }?.start(token, Request::Remove(node_id(id)?)))
}

#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn quorate_transfer_leadership(node: *mut Node, token: u32) -> c_int {
    // SAFETY: the memory is zeroed or was left by this library.
    code(|| unsafe { Node::at(node, Phase::Outside) }?.start(token, Request::Transfer))
}

#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn quorate_cancel(node: *mut Node, token: u32) -> c_int {
    // SAFETY: the memory is zeroed or was left by this library.
    code(|| unsafe { Node::at(node, Phase::Outside) }?.cancel(token))
}

#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn quorate_peek(
    node: *mut Node,
    out: *mut c_void,
    len: usize,
) -> c_int {
    code(|| {
        // SAFETY: the memory is zeroed or was left by this library.
        let node = unsafe { Node::at(node, Phase::Notifying) }?.check_running()?;
        let out = checked(out.cast::<u8>())?;
        let copied = node.handle.peek(|state| {
            let bytes = state.0.get(..len).ok_or(Error::Argument)?;
            // SAFETY: `out` is checked, and so valid for its length, and it lies outside the node.
            unsafe { out.as_ptr().copy_from_nonoverlapping(bytes.as_ptr(), len) };
            Ok(())
        });
        copied.unwrap_or(Err(Error::NotReady))
    })
}

#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn quorate_status(
    node: *mut Node,
    out: *mut Info,
    out_bytes: usize,
) -> c_int {
    code(|| {
        // SAFETY: the memory is zeroed or was left by this library.
        let node = unsafe { Node::at(node, Phase::Notifying) }?.check_running()?;
        // In the header of release 9, the struct ends before `is_outvoted`.
        if out_bytes != size_of::<Info>() && out_bytes != offset_of!(Info, is_outvoted) {
            return Err(Error::Sizes);
        }
        let (out, info) = (checked(out)?.cast::<u8>(), Info::of(&node.handle));
        // SAFETY: `out` is checked, and so valid for its length, which is at most that of `info`.
        unsafe { out.copy_from_nonoverlapping(NonNull::from(&info).cast(), out_bytes) };
        Ok(())
    })
}

#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn quorate_next_any_event(node: *mut Node, out: *mut Event) -> c_int {
    let mut count = 0;
    let error = code(|| {
        // SAFETY: the memory is zeroed or was left by this library.
        let node = unsafe { Node::at(node, Phase::Outside) }?;
        let out = checked(out)?;
        if let Some(event) = node.next_any_event() {
            // SAFETY: `out` is checked, and so valid for its type.
            unsafe { out.write(event) };
            count = 1;
        }
        Ok(())
    });
    // At most one of `error` and `count` is not zero.
    error + count
}

#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn quorate_confirm_update(node: *mut Node) -> c_int {
    code(|| {
        // SAFETY: the memory is zeroed or was left by this library.
        let node = unsafe { Node::at(node, Phase::Outside) }?.check_running()?;
        node.handle.confirm_update();
        Ok(())
    })
}

#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn quorate_stop_comparing(node: *mut Node) -> c_int {
    code(|| {
        // SAFETY: the memory is zeroed or was left by this library.
        let node = unsafe { Node::at(node, Phase::Outside) }?.check_running()?;
        node.handle.stop_comparing();
        Ok(())
    })
}

#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn quorate_retire_old_key(node: *mut Node) -> c_int {
    code(|| {
        // SAFETY: the memory is zeroed or was left by this library.
        let node = unsafe { Node::at(node, Phase::Outside) }?.check_running()?;
        Ok(node.handle.retire_old_key()?)
    })
}

#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn quorate_forget(node: *mut Node) -> c_int {
    // SAFETY: the memory is zeroed or was left by this library.
    code(|| unsafe { Node::at(node, Phase::Outside) }?.forget())
}

#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn quorate_deinit(node: *mut Node) -> c_int {
    code(|| {
        // SAFETY: the memory is zeroed or was left by this library.
        unsafe { Node::at(node, Phase::Outside) }?;
        // SAFETY: the line above has found the node, and kept no reference.
        unsafe { Node::destroy(node) };
        Ok(())
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C" fn quorate_strerror(error: c_int) -> *const c_char {
    error::text(error).as_ptr()
}

#[unsafe(no_mangle)]
pub(crate) extern "C" fn quorate_event_text(kind: u32) -> *const c_char {
    event_text(kind).as_ptr()
}
