//! A fact that has several sources. Each source is a layer with one writer, and readers get the topmost
//! layer that is set.

#[derive(Default)]
pub(super) struct Layered<T> {
    /// The value from the header, or from the settings.
    base: T,
    /// The value that the open volume has confirmed.
    from_volume: Option<T>,
    /// A change while the node runs, such as a rotation, a succession or a trial.
    changed: Option<T>,
}

impl<T> Layered<T> {
    pub fn new(base: T) -> Self {
        Self { base, from_volume: None, changed: None }
    }

    pub fn get(&self) -> &T {
        self.changed.as_ref().or(self.from_volume.as_ref()).unwrap_or(&self.base)
    }

    /// Sets the lowest layer. The others were derived from the previous base, so they expire with it.
    pub fn set_base(&mut self, value: T) {
        *self = Self::new(value);
    }

    pub fn set_from_volume(&mut self, value: T) {
        self.from_volume = Some(value);
    }

    pub fn set_changed(&mut self, value: T) {
        self.changed = Some(value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_topmost_layer_counts_until_the_base_is_replaced() {
        let mut token = Layered::new("header");
        token.set_from_volume("volume");
        assert_eq!(*token.get(), "volume");
        token.set_changed("rotated");
        token.set_from_volume("volume again");
        assert_eq!(*token.get(), "rotated");
        token.set_base("header again");
        assert_eq!(*token.get(), "header again");
    }
}
