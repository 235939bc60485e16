//! Finds the types whose clones share a value that can change, such as `Arc<RwLock<T>>`.
//!
//! A snapshot is written from a clone while commands go on. Through such a pointer it would get
//! later commands than its index says, and a restart would apply them again. serde does not show a
//! pointer or a lock, so only the name of the type can tell.

use std::any::type_name;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The path of a type, without its parameters.
fn path_of<T>() -> &'static str {
    type_name::<T>().split('<').next().unwrap_or_default()
}

/// Whether the type whose name begins `text` can change behind a shared reference. Several crates
/// have locks, so those are known by the last part of their paths.
fn is_mutable(text: &str) -> bool {
    let (path, rest) = text.split_at(text.find(['<', '>', ',']).unwrap_or(text.len()));
    let (module, name) = path.rsplit_once("::").unwrap_or_default();
    let atomics = path_of::<AtomicBool>().rsplit_once("::");
    let is_lock = matches!(name, "Mutex" | "RwLock" | "DashMap" | "DashSet");
    (is_lock && rest.starts_with('<')) || atomics.is_some_and(|(atomics, _)| atomics == module)
}

/// Whether a generic type is known to serialize the values of its parameters. Any type of the
/// application may skip them.
fn serializes_parameters(path: &str) -> bool {
    let crate_of = |path: &'static str| path.split("::").next();
    let standard = [
        path_of::<Option<()>>(),
        path_of::<Vec<()>>(),
        path_of::<std::collections::HashMap<(), ()>>(),
    ];
    let own = path.split("::").next();
    standard.map(crate_of).contains(&own) && path != path_of::<PhantomData<()>>()
}

/// Whether a value of the type `name` serializes a part that its clones share and can change. That
/// includes a collection of such parts, which may still be empty.
pub(super) fn is_shared(name: &str) -> bool {
    let pointer = path_of::<Arc<()>>();
    if !name.contains(pointer) {
        return false;
    }

    // Whether each of the types around the current position serializes what is inside it.
    let mut around = Vec::new();
    for (at, bracket) in name.match_indices(['<', '>']) {
        if bracket == ">" {
            around.pop();
            continue;
        }
        let (before, inside) = (name.split_at(at).0, name.split_at(at + 1).1);
        let mut words = before.rsplit([' ', '<', '(', '[', '&']);
        let path = words.next().unwrap_or_default();
        if path == pointer && is_mutable(inside) && !around.contains(&false) {
            return true;
        }
        around.push(serializes_parameters(path));
    }
    false
}

#[test]
fn only_a_pointer_to_a_lock_or_an_atomic_that_is_serialized_is_shared() {
    use std::collections::HashMap;
    use std::sync::atomic::AtomicU64;
    use std::sync::{Mutex, RwLock};

    struct Own<T>(PhantomData<T>);
    mod locks {
        pub(super) struct Mutex;
    }

    for shared in [
        type_name::<Arc<RwLock<u8>>>(),
        type_name::<&Arc<AtomicU64>>(),
        type_name::<Option<(Own<u8>, Arc<Mutex<u8>>)>>(),
        type_name::<HashMap<String, Vec<Arc<Mutex<u8>>>>>(),
    ] {
        assert!(is_shared(shared), "{shared}");
    }
    for owned in [
        type_name::<Mutex<Arc<str>>>(),
        type_name::<Arc<Vec<Arc<str>>>>(),
        type_name::<Arc<locks::Mutex>>(),
        type_name::<Vec<Own<Arc<Mutex<u8>>>>>(),
        type_name::<PhantomData<Arc<Mutex<u8>>>>(),
    ] {
        assert!(!is_shared(owned), "{owned}");
    }
}
