//! Serializes an array that an enum indexes as a map from the names of the variants.
//!
//! Stored results then stay readable after a variant has been added or moved.

use std::collections::BTreeMap;
use std::marker::PhantomData;

use serde::de::value::{Error, U32Deserializer};
use serde::de::{Deserialize, DeserializeOwned, Deserializer};
use serde::ser::{Serialize, SerializeTuple, Serializer};

/// The argument of `#[serde(with)]` for an array with one value per variant of the enum `Key`.
pub(crate) struct ByName<Key>(PhantomData<Key>);

impl<Key: Serialize + DeserializeOwned + Ord> ByName<Key> {
    /// Writes a map. A binary format, from which only digests are computed, gets the plain array.
    pub(crate) fn serialize<S: Serializer, const N: usize>(
        values: &[impl Serialize; N],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return serializer.collect_map((0..N).map(Self::variant).zip(values));
        }

        let mut tuple = serializer.serialize_tuple(N)?;
        for value in values {
            tuple.serialize_element(value)?;
        }
        tuple.end()
    }

    /// Reads a map. A variant that the map lacks gets the default value.
    pub(crate) fn deserialize<
        'de,
        D: Deserializer<'de>,
        T: Deserialize<'de> + Default,
        const N: usize,
    >(
        deserializer: D,
    ) -> Result<[T; N], D::Error> {
        let mut values = BTreeMap::<Key, T>::deserialize(deserializer)?;
        Ok(std::array::from_fn(|index| {
            values.remove(&Self::variant(index)).unwrap_or_default()
        }))
    }

    /// Returns the variant that is declared at `index`.
    fn variant(index: usize) -> Key {
        Key::deserialize(U32Deserializer::<Error>::new(index as u32))
            .expect("one value per variant")
    }
}
