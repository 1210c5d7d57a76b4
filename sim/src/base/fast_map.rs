//! A hash map for trusted keys. Its hasher is fast, and has a fixed seed so that runs repeat.

pub(crate) type FastMap<K, V> = std::collections::HashMap<K, V, foldhash::fast::FixedState>;
