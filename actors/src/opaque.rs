//! A place for a value whose type is defined in a higher module. `Facts::secrets` keeps its actor's `Link` in one: the
//! replies name an error of `custody`, which `Facts` must not import.

use std::any::Any;
use std::sync::OnceLock;

#[derive(Default)]
pub(crate) struct Opaque(OnceLock<Box<dyn Any + Send + Sync>>);

impl Opaque {
    /// Call it in one place only, so that `T` is always the same.
    pub fn get<T: Any + Default + Send + Sync>(&self) -> &T {
        self.0.get_or_init(|| Box::new(T::default())).downcast_ref().expect("it holds one type")
    }
}
