//! A list of names that keeps its order, and finds a name in logarithmic time.

use std::fmt;
use std::ops::Index;

use crate::fault::excerpt;

/// Number of names that an error lists.
const LISTED_MAX: usize = 8;

#[derive(Default, PartialEq)]
pub(crate) struct Names {
    names: Box<[Box<str>]>,
    /// Positions in `names`, in the order of the names.
    sorted: Box<[usize]>,
}

impl Names {
    pub(crate) fn new(names: Vec<Box<str>>) -> Self {
        let mut sorted: Box<[usize]> = (0..names.len()).collect();
        sorted.sort_unstable_by_key(|&position| &names[position]);
        Self { names: names.into(), sorted }
    }

    pub(crate) fn position(&self, name: &str) -> Option<usize> {
        let found = self.sorted.binary_search_by(|&position| self[position].cmp(name)).ok()?;
        Some(self.sorted[found])
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.position(name).is_some()
    }

    pub(crate) fn repeated(&self) -> Option<&str> {
        self.sorted.windows(2).find(|pair| self[pair[0]] == self[pair[1]]).map(|pair| &self[pair[0]])
    }

    pub(crate) fn len(&self) -> usize {
        self.names.len()
    }

    /// Returns the length of all names together.
    pub(crate) fn bytes(&self) -> usize {
        self.iter().map(str::len).sum()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(|name| &**name)
    }
}

impl Index<usize> for Names {
    type Output = str;

    fn index(&self, position: usize) -> &str {
        &self.names[position]
    }
}

impl fmt::Display for Names {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let listed: Vec<_> = self.iter().take(LISTED_MAX).map(excerpt).collect();
        let more = if self.len() > LISTED_MAX { ", …" } else { "" };
        write!(f, "[{}{more}]", listed.join(", "))
    }
}
