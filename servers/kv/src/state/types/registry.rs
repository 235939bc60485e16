//! The macro that generates the enums over all value types. The parent module invokes it once.
//!
//! The store, the log and the parser handle every type through these enums: `Value` (borrowed),
//! `Collection` (owned), `TypedChange` (a write) and `TypedRead`. Their methods dispatch to the
//! implementations of [`ValueType`](super::ValueType), `CollectionChange` and `CollectionRead` for
//! each variant, and are documented in those traits.

/// Takes one row for each type:
///
/// - `$type`: the type, which also names its variant in each enum;
/// - `$stored`: the form in which the map stores it, boxed or not;
/// - `$change` and `$read`: its enums of writes and reads;
/// - `$kind`: its opcode in the log;
/// - `$tag`: its number in a snapshot.
macro_rules! value_types {
    ($($(#[$doc:meta])* $type:ident($stored:ty), $change:ident, $read:ident, kind $kind:literal, tag $tag:literal;)*) => {
        /// A borrowed view of the value of a key.
        #[derive(Clone, Copy, Debug, PartialEq)]
        pub enum Value<'a> {
            /// A string of arbitrary bytes.
            String(&'a [u8]),
            $($(#[$doc])* $type(&'a $type),)*
        }

        /// An owned value of any type other than a string.
        #[derive(Clone, Debug, PartialEq)]
        pub(crate) enum Collection {
            $($type($stored),)*
        }

        /// A change to a value of one type.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum TypedChange<'a> {
            $($(#[$doc])* $type($change<'a>),)*
        }

        /// A read of a value of one type.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum TypedRead<'a> {
            $($(#[$doc])* $type($read<'a>),)*
        }

        $(impl Registered for $type {
            type Change<'a> = $change<'a>;
            type Read<'a> = $read<'a>;

            fn of(value: Value<'_>) -> Option<&Self> {
                if let Value::$type(inner) = value { Some(inner) } else { None }
            }

            fn of_mut(collection: &mut Collection) -> Option<&mut Self> {
                if let Collection::$type(inner) = collection { Some(inner) } else { None }
            }

            fn into_collection(self) -> Collection {
                Collection::$type(self.into())
            }

            fn typed(change: Self::Change<'_>) -> TypedChange<'_> {
                TypedChange::$type(change)
            }

            fn read<'a>(key: &'a [u8], read: Self::Read<'a>) -> Parsed<'a> {
                Ok(Command::Read(Read::Typed(key, TypedRead::$type(read))))
            }
        })*

        impl Value<'_> {
            /// The name of the value's type, which is the reply to `TYPE`.
            pub const fn type_name(self) -> &'static str {
                match self { Self::String(_) => "string", $(Self::$type(_) => $type::NAME,)* }
            }

            /// A hash that tells values apart. For a collection it takes constant time, because it
            /// uses the digest that the collection maintains.
            pub(crate) fn fingerprint(self, seed: u64) -> u64 {
                use hashring::hash::xx64;
                match self {
                    Self::String(bytes) => xx64(seed, bytes),
                    $(Self::$type(inner) => xx64(!seed, &inner.digest().to_le_bytes()),)*
                }
            }

            /// Appends a collection's tag, and then its contents. Writes nothing for a string.
            pub(crate) fn save(self, out: &mut Vec<u8>, flush: &mut Flush<'_>) {
                match self {
                    Self::String(_) => {}
                    $(Self::$type(inner) => {
                        out.push($tag);
                        inner.save(out, flush);
                    })*
                }
            }

            /// Emits the commands that set `key` to this value, replacing any previous one.
            pub(crate) fn export(self, key: &[u8], emit: &mut EmitCommand<'_>) -> io::Result<()> {
                match self {
                    Self::String(bytes) => emit(&[b"SET", key, bytes]),
                    $(Self::$type(inner) => {
                        emit(&[b"DEL", key])?;
                        inner.export(key, emit)
                    })*
                }
            }
        }

        impl Footprint for Value<'_> {
            fn footprint(&self) -> usize {
                match self { Self::String(bytes) => bytes.len(), $(Self::$type(inner) => inner.footprint(),)* }
            }
        }

        impl Collection {
            pub(crate) fn value(&self) -> Value<'_> {
                match self { $(Self::$type(inner) => Value::$type(inner),)* }
            }

            pub(crate) fn shift_times(&mut self, millis: i64) {
                match self { $(Self::$type(inner) => inner.shift_times(millis),)* }
            }

            /// Reads a collection that [`Value::save`] wrote.
            pub(crate) fn load(input: &mut Input<'_>) -> Result<Self, DecodeError> {
                match input.take::<u8>()? {
                    $($tag => $type::load(input).map($type::into_collection),)*
                    unknown => Err(DecodeError::Flags(unknown)),
                }
            }
        }

        impl<'a> TypedChange<'a> {
            /// The kind of log entry that carries changes to this type.
            pub(crate) const fn kind(&self) -> u8 {
                match self { $(Self::$type(_) => $kind,)* }
            }

            pub(crate) const fn is_timed(&self) -> bool {
                match self { $(Self::$type(_) => $type::IS_TIMED,)* }
            }

            pub(crate) fn put(&self, out: &mut Vec<u8>) {
                match self { $(Self::$type(change) => change.put(out),)* }
            }

            /// Decodes a change of this `kind` from the front of `rest`, and returns it with its
            /// time and its first key. The log has a time only for timed types.
            pub(crate) fn take(kind: u8, rest: &mut &'a [u8]) -> Result<(Timestamp, &'a [u8], Self), DecodeError> {
                match kind {
                    $($kind => Ok((
                        if $type::IS_TIMED { Layout::take(rest)? } else { Timestamp::default() },
                        Layout::take(rest)?,
                        Self::$type(Layout::take(rest)?),
                    )),)*
                    unknown => Err(DecodeError::Kind(unknown)),
                }
            }

            /// The change itself, for the methods of its trait.
            pub(crate) fn inner(&self) -> &dyn CollectionChange<'a> {
                match self { $(Self::$type(change) => change,)* }
            }

            pub(crate) fn drop_other_sources(&mut self) {
                match self { $(Self::$type(change) => change.drop_other_sources(),)* }
            }

            /// The number of items that this pop could take from `value`. It is 0 if the value has
            /// another type.
            pub(crate) fn supply(&self, value: Value<'_>) -> usize {
                match self { $(Self::$type(_) => $type::of(value).map_or(0, $type::supply),)* }
            }
        }

        impl<'a> TypedRead<'a> {
            /// The read itself, for the methods of its trait.
            pub(crate) fn inner(&self) -> &dyn CollectionRead<'a> {
                match self { $(Self::$type(read) => read,)* }
            }
        }
    };
}
pub(super) use value_types;
