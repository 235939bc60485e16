//! The serde forms of the libraries' public types, as the releases wrote them.
//!
//! A line of a fixture in `specimens/` is the name of a type and one value of it, in JSON and in
//! postcard. JSON pins the names of fields and variants, and postcard pins their order and their
//! encoding. The tests are here so that one checker serves all libraries.

#[macro_use]
extern crate test_tiers;

mod clocks;
mod consensus;
mod coordination;
mod later;
mod replication;

use std::collections::BTreeMap;
use std::fmt::{Debug, Write as _};
use std::path::Path;
use std::{env, fs};

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Checks every stored value of each of these types, under the name that the type has here.
macro_rules! check_types {
    ($fixture:expr; $($type:ty),+ $(,)?) => {
        $($fixture.check::<$type>(&stringify!($type).replace(char::is_whitespace, ""));)+
    };
}
use check_types;

/// One value: its JSON, and its postcard in hexadecimal.
type Forms = (String, String);

fn forms(value: &impl Serialize) -> Forms {
    let bytes = postcard::to_vec(value).unwrap();
    let hex = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    (serde_json::to_string(value).unwrap(), hex)
}

/// Reads both forms.
fn read<T: DeserializeOwned>(name: &str, (json, hex): &Forms) -> [T; 2] {
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    let bytes: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
    [
        serde_json::from_str(json).unwrap_or_else(|error| panic!("{name} {json}: {error}")),
        postcard::from_bytes(&bytes).unwrap_or_else(|error| panic!("{name} {hex}: {error}")),
    ]
}

struct Fixture {
    file: String,
    unchecked: BTreeMap<String, Vec<Forms>>,
    /// With `SPECIMENS` set, the fixture is written to that directory and not compared.
    rewritten: Option<String>,
}

impl Fixture {
    fn open(library: &str) -> Self {
        let file = format!("{library}.txt");
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/specimens");
        let mut unchecked = BTreeMap::<_, Vec<_>>::new();
        for line in fs::read_to_string(directory.join(&file)).unwrap().lines() {
            let [name, json, hex] = line.split('|').collect::<Vec<_>>()[..] else {
                panic!("{file}: {line}");
            };
            let values = unchecked.entry(name.to_owned()).or_default();
            values.push((json.to_owned(), hex.to_owned()));
        }
        Fixture {
            file,
            unchecked,
            rewritten: env::var_os("SPECIMENS").map(|_| String::new()),
        }
    }

    fn take(&mut self, name: &str) -> Vec<Forms> {
        let values = self.unchecked.remove(name);
        values.unwrap_or_else(|| panic!("{} has no {name}", self.file))
    }

    /// Either form of each stored value is read as a value that has both of these forms again.
    fn check<T: Serialize + DeserializeOwned>(&mut self, name: &str) {
        for stored in self.take(name) {
            if let Some(text) = &mut self.rewritten {
                let (json, hex) = forms(&serde_json::from_str::<T>(&stored.0).unwrap());
                writeln!(text, "{name}|{json}|{hex}").unwrap();
                continue;
            }
            for value in read::<T>(name, &stored) {
                assert_eq!(forms(&value), stored, "{name}");
            }
        }
    }

    /// For a type whose fields do not show its meaning: the stored forms are those of this value.
    fn check_value<T>(&mut self, name: &str, value: &T)
    where
        T: Serialize + DeserializeOwned + PartialEq + Debug,
    {
        let made = forms(value);
        if let Some(text) = &mut self.rewritten {
            return writeln!(text, "{name}|{}|{}", made.0, made.1).unwrap();
        }
        for stored in self.take(name) {
            assert_eq!(made, stored, "{name}");
            assert_eq!(read::<T>(name, &stored).each_ref(), [value; 2], "{name}");
        }
    }

    /// Skips the lines of types that no longer exist, by the beginning of their names.
    fn skip_removed(&mut self, prefix: &str) {
        self.unchecked.retain(|name, _| !name.starts_with(prefix));
    }

    fn finish(self) {
        match self.rewritten.zip(env::var_os("SPECIMENS")) {
            Some((text, to)) => fs::write(Path::new(&to).join(self.file), text).unwrap(),
            None => assert_eq!(self.unchecked, BTreeMap::new(), "no test reads these"),
        }
    }
}
