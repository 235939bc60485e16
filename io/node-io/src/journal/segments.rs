//! The journal's segment files and its reserve: how they are named, created, recycled and removed.
//!
//! A *segment* holds batches, and is named after its *generation*, a number that rises by one for
//! each new segment. The parameter `first` is the generation of the journal's first segment.
//! Segments before that one are *spares*, which wait to be reused. The first block of a segment
//! stays empty, because a write at offset zero empties a file.
//!
//! The *reserve* is a file of zeros that is removed to make room when the disk is full.
//!
//! While there are no spares, the directory zeroes [`NEXT`] in the background. That name has no
//! generation, so every release ignores it in recovery. It exists only while the journal is open.

use std::cmp::Reverse;

use super::{BLOCK_BYTES, SEGMENT_BYTES_MIN};
use crate::{Directory, Error, file};

const PREFIX: &str = "segment-";
/// The temporary name of a segment that the writer zeroes by itself.
const NEW_SEGMENT: &str = "segment.tmp";
/// The name of the segment that was zeroed in the background, until it is given a generation.
const NEXT: &str = "segment.next";
pub(super) const RESERVE: &str = "reserve";

/// The file name of a segment.
pub(super) fn name(generation: u64) -> String {
    format!("{PREFIX}{generation:010}")
}

/// The generations of all segment files, in ascending order.
pub(super) fn generations(directory: &mut dyn Directory) -> Result<Vec<u64>, Error> {
    let names = directory.names().map_err(Error::io("the directory"))?;
    let generation = |file: &String| {
        let generation = file.strip_prefix(PREFIX)?.parse().ok()?;
        // Other spellings of the number, such as `segment-1`, are not the journal's files.
        (*file == name(generation)).then_some(generation)
    };
    let mut generations: Vec<u64> = names.iter().filter_map(generation).collect();
    generations.sort_unstable();
    Ok(generations)
}

/// Removes a segment if it exists.
pub(super) fn remove(directory: &mut dyn Directory, generation: u64) -> Result<(), Error> {
    let name = name(generation);
    match directory.len(&name).map_err(Error::io(&name))? {
        Some(_) => directory.remove(&name).map_err(Error::io(&name)),
        None => Ok(()),
    }
}

/// The names and lengths of the segments before the generation `first`, the longest first.
fn spares(directory: &mut dyn Directory, first: u64) -> Result<Vec<(String, u64)>, Error> {
    let mut spares = Vec::new();
    for generation in generations(directory)? {
        let name = name(generation);
        if generation < first
            && let Some(len) = directory.len(&name).map_err(Error::io(&name))?
        {
            spares.push((name, len));
        }
    }
    spares.sort_by_key(|(_, len)| Reverse(*len));
    Ok(spares)
}

/// Asks the directory to zero a next segment of `wanted` bytes in the background, unless a spare or
/// a next segment of at least a quarter of that length exists.
pub(super) fn request_next(directory: &mut dyn Directory, first: u64, wanted: u64) {
    let is_useful = |len: u64| len >= wanted / 4;
    let spares = spares(directory, first).unwrap_or_default();
    if spares.first().is_some_and(|(_, len)| is_useful(*len)) {
        return;
    }

    match directory.len(NEXT) {
        Ok(Some(len)) if is_useful(len) => return,
        Ok(Some(_)) => drop(directory.remove_gradually(NEXT)),
        Ok(None) | Err(_) => {}
    }
    directory.zero_in_background(NEXT, wanted);
}

/// Ends the directory's background work, and removes the next segment, complete or not.
pub(super) fn remove_next(directory: &mut dyn Directory) {
    directory.end_background_work();
    for name in [NEXT, &file::temporary(NEXT)] {
        if matches!(directory.len(name), Ok(Some(_))) {
            let _ = directory.remove(name);
        }
    }
}

/// Durably creates the segment `generation` with at least `needed` bytes, and returns its length.
///
/// It recycles a spare, or takes the segment that was zeroed in the background. Otherwise it zeroes
/// a new file, of at most `wanted` bytes unless more are needed.
pub(super) fn prepare(
    directory: &mut dyn Directory,
    (first, generation): (u64, u64),
    (needed, wanted): (u64, u64),
) -> Result<u64, Error> {
    // An earlier attempt may have left this segment, under a name that is perhaps not durable.
    remove(directory, generation)?;
    let name = name(generation);

    // The background thread may rename its file at any moment. Looking up the temporary name first
    // ensures that the file is seen under at least one of its names.
    let is_next_late = matches!(directory.len(&file::temporary(NEXT)), Ok(Some(_)));
    let next = directory.len(NEXT).map_err(Error::io(NEXT))?;

    // Prefer the longest spare, and then the segment that was zeroed in the background.
    let longest = spares(directory, first)?.into_iter().take(1);
    let mut ready = longest.chain(next.map(|len| (NEXT.to_owned(), len)));
    let fits = |(_, len): &(String, u64)| *len >= needed && len.is_multiple_of(BLOCK_BYTES);
    if let Some((spare, len)) = ready.find(fits) {
        file::publish(directory, &spare, &name)?;
        return Ok(len);
    }

    let mut len = wanted.max(needed);
    if is_next_late {
        // The background thread is still zeroing, so this segment has to last only a few batches.
        len = len.min(4 * needed.max(SEGMENT_BYTES_MIN / 2));
    }
    // On a full disk, try smaller sizes down to the one that is needed.
    loop {
        match zero(directory, NEW_SEGMENT, &name, len, BLOCK_BYTES) {
            Err(error) if error.is_full() && len > needed => {
                len = (len / 4).next_multiple_of(BLOCK_BYTES).max(needed);
            }
            zeroed => return zeroed.map(|()| len),
        }
    }
}

/// Durably creates the file `name` with `len` zeros, in writes of `step` bytes under a temporary
/// name. Its blocks are then allocated, so that a later sync changes no metadata.
///
/// Segments are written block by block: after larger writes, Linux caches the file in larger units,
/// and then handles a whole unit for each small append.
fn zero(
    directory: &mut dyn Directory,
    temporary: &str,
    name: &str,
    len: u64,
    step: u64,
) -> Result<(), Error> {
    let written = file::write_zeros(directory, temporary, 0..len, step).map_err(Error::io(name));
    let published = written.and_then(|()| file::publish(directory, temporary, name));
    if published.is_err() {
        let _ = directory.remove(temporary);
    }
    published
}

/// Removes spares until they total at most `bytes_max`. The next call retries a failed removal.
pub(super) fn trim_spares(directory: &mut dyn Directory, first: u64, bytes_max: u64) {
    let mut left = bytes_max;
    for (name, len) in spares(directory, first).unwrap_or_default() {
        match left.checked_sub(len) {
            Some(rest) => left = rest,
            None => drop(directory.remove_gradually(&name)),
        }
    }
}

/// Frees the space of all spares and of the next segment at once.
pub(super) fn release_spares(directory: &mut dyn Directory, first: u64) {
    remove_next(directory);
    for (name, _) in spares(directory, first).unwrap_or_default() {
        let _ = directory.remove(&name);
    }
}

/// Creates the reserve if it is missing and the disk has room.
pub(super) fn restore_reserve(directory: &mut dyn Directory, len: u64) -> Result<(), Error> {
    let found = directory.len(RESERVE).map_err(Error::io(RESERVE))?;
    if len == 0 || found.is_some() {
        return Ok(());
    }
    zero(
        directory,
        &file::temporary(RESERVE),
        RESERVE,
        len,
        256 << 10, // Nothing is appended to the reserve, so large writes do no harm.
    )
}

/// Removes the reserve and any half-zeroed segment, and returns whether there was a reserve.
pub(super) fn release_reserve(directory: &mut dyn Directory) -> bool {
    let _ = directory.remove(NEW_SEGMENT);
    let is_released = directory.remove(RESERVE).is_ok();
    // Some file systems reuse blocks only when their release is durable.
    let _ = directory.sync_names();
    is_released
}
