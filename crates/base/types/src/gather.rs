//! Builds a `BTreeMap` or a `BTreeSet` from an iterator, with less generated code than `collect`.

/// `collect` sorts the items of a B-tree first, and each call site gets its own copy of the sort: about 8 KB of machine
/// code, and half a second of a release build.
pub trait Gather: Iterator + Sized {
    /// Inserts the items one by one. As with `collect`, a map keeps the last value of each key.
    fn gather<Tree: Default + Extend<Self::Item> + IntoIterator<Item = Self::Item>>(self) -> Tree {
        let mut tree = Tree::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> Gather for I {}
