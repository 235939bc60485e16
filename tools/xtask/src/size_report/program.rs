//! Reads a firmware's flash, RAM and stack usage from its ELF file.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::path::Path;

use anyhow::{Context as _, Result};
use object::elf::{R_ARM_ABS32, R_ARM_THM_MOVW_ABS_NC};
use object::read::elf::{ElfFile32, ElfSection32};
use object::{
    Object, ObjectSection, ObjectSymbol, RelocationFlags, RelocationTarget, SectionKind, SymbolKind,
};

use super::thumb::{self, Step};

mod callbacks;

/// Memory that a program takes of a board, in bytes.
#[derive(Clone, Copy)]
pub(crate) struct Size {
    /// Code, constants, and the initial values of variables.
    pub(crate) flash: u64,
    /// Static variables.
    pub(crate) ram: u64,
}

impl Size {
    pub(crate) fn of(program: &Path) -> Result<Self> {
        let bytes = fs::read(program).with_context(|| program.display().to_string())?;
        let file: ElfFile32 = ElfFile32::parse(&*bytes)?;
        let mut size = Self { flash: 0, ram: 0 };
        for section in file.sections() {
            let (is_flash, is_ram) = takes(section.kind());
            size.flash += section.size() * u64::from(is_flash);
            size.ram += section.size() * u64::from(is_ram);
        }
        Ok(size)
    }
}

/// Whether a section takes flash, and whether RAM.
fn takes(kind: SectionKind) -> (bool, bool) {
    match kind {
        SectionKind::Text | SectionKind::ReadOnlyData | SectionKind::ReadOnlyString => {
            (true, false)
        }
        SectionKind::Data => (true, true),
        SectionKind::UninitializedData => (false, true),
        _ => (false, false),
    }
}

/// The functions of a program for a Cortex-M.
pub(super) struct Functions {
    by_address: BTreeMap<u32, Function>,
    /// Those that a pointer can lead to.
    pointed: BTreeSet<u32>,
}

struct Function {
    name: String,
    end: u32,
    /// Bytes of the stack, if the compiler said it.
    frame: Option<u32>,
    steps: Vec<Step>,
}

impl Functions {
    /// Reads all functions, and the addresses in the variables whose names begin with `table`, in
    /// the order of those names. These addresses do not count as targets of indirect calls. The
    /// linker must have kept the relocations.
    pub(super) fn read(program: &Path, table: &str) -> Result<(Self, Vec<u32>)> {
        let bytes = fs::read(program).with_context(|| program.display().to_string())?;
        let file: ElfFile32 = ElfFile32::parse(&*bytes)?;
        let frames = match file.section_by_name(".stack_sizes") {
            Some(section) => frames(section.data()?),
            None => BTreeMap::new(),
        };
        // Constants are interleaved with code, and mapping symbols mark the boundaries.
        let mut marks = BTreeMap::new();
        let mut found = BTreeMap::new();
        let mut tables = BTreeMap::new();
        for symbol in file.symbols() {
            let name = symbol.name()?;
            let address = symbol.address() as u32 & !1;
            if name.starts_with("$t") || name.starts_with("$d") {
                marks.insert(address, name.starts_with("$d"));
            } else if symbol.kind() == SymbolKind::Text {
                found.insert(address, (name.to_owned(), symbol.size() as u32));
            } else if name.starts_with(table) {
                tables.insert(name, symbol.address()..symbol.address() + symbol.size());
            }
        }
        let starts: Vec<u32> = found.keys().copied().collect();
        let mut functions = BTreeMap::new();
        for (index, (start, (name, length))) in found.into_iter().enumerate() {
            // An assembly function may have no size; it then ends where the next begins.
            let next = starts.get(index + 1).copied().unwrap_or(start + length);
            let end = if length == 0 { next } else { start + length };
            let code = data(&file, start.into(), (end - start).into())?;
            let function = Function {
                name,
                end,
                frame: frames.get(&start).copied(),
                steps: steps(code, start, &marks),
            };
            functions.insert(start, function);
        }
        let tables: Vec<_> = tables.into_values().collect();
        let mut listed = Vec::new();
        for table in &tables {
            let words = data(&file, table.start, table.end - table.start)?;
            listed.extend(words.as_chunks::<4>().0.iter().map(|at| word(at) & !1));
        }
        let mut pointed = pointers(&file, &tables)?;
        pointed.retain(|address| functions.contains_key(address));
        let functions = Self {
            by_address: functions,
            pointed,
        };
        Ok((functions, listed))
    }

    /// The maximum stack usage of the function at this address and its callees, or why it has no
    /// bound.
    pub(super) fn depth(&self, address: u32) -> Result<u32, String> {
        self.walk(address, &mut Vec::new(), &mut BTreeMap::new())
    }

    fn walk(
        &self,
        address: u32,
        path: &mut Vec<u32>,
        known: &mut BTreeMap<u32, u32>,
    ) -> Result<u32, String> {
        if let Some(&depth) = known.get(&address) {
            return Ok(depth);
        }
        let Some(function) = self.by_address.get(&address) else {
            return Err(format!("no function begins at {address:#x}"));
        };
        let name = &function.name;
        if path.contains(&address) {
            return Err(format!("{name} calls itself"));
        }
        path.push(address);
        let (mut pushed, mut deepest) = (0, 0);
        for step in &function.steps {
            match *step {
                // A long jump within a function uses the call instruction.
                Step::Call(to) | Step::Jump(to) if (address + 1..function.end).contains(&to) => {}
                Step::Jump(to) if to == address => {}
                Step::Call(to) | Step::Jump(to) => {
                    deepest = deepest.max(self.walk(to, path, known)?)
                }
                Step::Pointer if self.pointed.is_empty() => {
                    return Err(format!("{name} calls what only others can know"));
                }
                Step::Pointer => {
                    for to in &self.pointed {
                        deepest = deepest.max(self.walk(*to, path, known)?);
                    }
                }
                Step::Push(bytes) => pushed += bytes,
                Step::PushUnknown if function.frame.is_none() => {
                    return Err(format!("the stack frame of {name} is unknown"));
                }
                Step::PushUnknown | Step::Other => {}
            }
        }
        path.pop();
        let depth = function.frame.unwrap_or(pushed) + deepest;
        known.insert(address, depth);
        Ok(depth)
    }
}

/// The addresses that code and constants mention other than to call them, except in these tables.
fn pointers(file: &ElfFile32<'_>, except: &[Range<u64>]) -> Result<BTreeSet<u32>> {
    let mut pointers = BTreeSet::new();
    let is_loaded = |section: &ElfSection32<'_, '_>| section.address() > 0;
    for (at, relocation) in file
        .sections()
        .filter(is_loaded)
        .flat_map(|section| section.relocations())
    {
        if except.iter().any(|table| table.contains(&at)) {
            continue;
        }
        match relocation.flags() {
            RelocationFlags::Elf {
                r_type: R_ARM_ABS32,
            } => {
                pointers.insert(word(data(file, at, 4)?) & !1);
            }
            RelocationFlags::Elf {
                r_type: R_ARM_THM_MOVW_ABS_NC,
            } => {
                if let RelocationTarget::Symbol(index) = relocation.target() {
                    pointers.insert(file.symbol_by_index(index)?.address() as u32 & !1);
                }
            }
            _ => {}
        }
    }
    Ok(pointers)
}

/// The bytes at an address.
fn data<'a>(file: &ElfFile32<'a>, address: u64, length: u64) -> Result<&'a [u8]> {
    let mut sections = file.sections();
    let found = sections.find_map(|section| section.data_range(address, length).ok()?);
    found.with_context(|| format!("nothing stands at {address:#x}"))
}

fn steps(code: &[u8], start: u32, marks: &BTreeMap<u32, bool>) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut at = 0;
    while let Some((step, length)) = thumb::step(&code[at..], start + at as u32) {
        let mark = marks.range(..=start + at as u32).next_back();
        if mark.is_some_and(|(_, &is_data)| is_data) {
            at += 2;
        } else {
            steps.push(step);
            at += length;
        }
    }
    steps
}

/// Parses `.stack_sizes`: each function's address, and its frame size in LEB128.
fn frames(mut bytes: &[u8]) -> BTreeMap<u32, u32> {
    let mut frames = BTreeMap::new();
    while let Some((address, rest)) = bytes.split_at_checked(4) {
        let length = rest.iter().take_while(|byte| **byte >= 0x80).count() + 1;
        let Some((groups, rest)) = rest.split_at_checked(length) else {
            break;
        };
        let frame = groups.iter().rev();
        let frame = frame.fold(0, |frame, group| frame << 7 | u32::from(group & 0x7F));
        frames.insert(word(address) & !1, frame);
        bytes = rest;
    }
    frames
}

fn word(bytes: &[u8]) -> u32 {
    bytes
        .iter()
        .rev()
        .fold(0, |word, byte| word << 8 | u32::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn functions(all: &[(u32, &[Step])]) -> Functions {
        let functions = all.iter().map(|&(start, steps)| {
            let function = Function {
                name: format!("f{start}"),
                end: start + 10,
                frame: Some(8),
                steps: steps.to_vec(),
            };
            (start, function)
        });
        Functions {
            by_address: functions.collect(),
            pointed: BTreeSet::from([10]),
        }
    }

    #[test]
    fn depth_is_that_of_the_longest_chain_of_calls() {
        let functions = functions(&[
            (0, &[Step::Call(10), Step::Jump(20), Step::Jump(4)]),
            (10, &[]),
            (20, &[Step::Call(10)]),
        ]);
        assert_eq!(functions.depth(0), Ok(24));
    }

    #[test]
    fn a_pointer_leads_to_the_deepest_function_that_it_can() {
        let functions = functions(&[(0, &[Step::Pointer]), (10, &[Step::Call(20)]), (20, &[])]);
        assert_eq!(functions.depth(0), Ok(24));
    }

    #[test]
    fn string_constants_take_flash() {
        assert_eq!(takes(SectionKind::ReadOnlyString), (true, false));
        assert_eq!(takes(SectionKind::Debug), (false, false));
    }

    #[test]
    fn recursion_has_no_depth() {
        let functions = functions(&[
            (0, &[Step::Call(10)]),
            (10, &[Step::Call(0)]),
            (20, &[Step::Call(20)]),
        ]);
        for start in [0, 10, 20] {
            assert!(functions.depth(start).is_err(), "{start}");
        }
    }

    #[test]
    fn frames_are_read_in_groups_of_seven_bits() {
        let frames = frames(&[1, 1, 0, 0, 0x08, 0x10, 0, 0, 0, 0x80, 0x02]);
        assert_eq!(frames, BTreeMap::from([(0x100, 8), (0x10, 256)]));
    }
}
