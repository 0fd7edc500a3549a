//! Which properties or items of a value some schema has checked. The `unevaluated` keywords apply to the others.

/// A bit for each position. The default has no positions, and records nothing.
#[derive(Default)]
pub(super) struct Evaluated(Vec<u8>);

impl Evaluated {
    pub(super) fn new(positions: usize) -> Self {
        Self(vec![0; positions.div_ceil(8)])
    }

    pub(super) fn is_recording(&self) -> bool {
        !self.0.is_empty()
    }

    pub(super) fn insert(&mut self, position: usize) {
        if let Some(byte) = self.0.get_mut(position / 8) {
            *byte |= 1 << (position % 8);
        }
    }

    pub(super) fn contains(&self, position: usize) -> bool {
        self.0.get(position / 8).is_some_and(|byte| byte & (1 << (position % 8)) != 0)
    }

    pub(super) fn add_all(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(byte, other)| *byte |= other);
    }
}
