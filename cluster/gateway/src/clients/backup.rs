//! Export and import of the data of services, in the formats that profiles can declare. All calls block.

mod anchor;
pub mod files;
mod http;
pub mod ipfs;
pub mod rqlite;

pub use http::{Body, Endpoint, LONG_PATIENCE};

/// The result of the first of `endpoints` for which `call` succeeds, or the last error.
pub fn first_of<'a, E, T>(
    endpoints: impl IntoIterator<Item = &'a E>,
    mut call: impl FnMut(&'a E) -> std::io::Result<T>,
) -> std::io::Result<T>
where
    E: 'a,
{
    let mut last = std::io::Error::other("no node runs the service");
    for endpoint in endpoints {
        match call(endpoint) {
            Ok(result) => return Ok(result),
            Err(error) => last = error,
        }
    }
    Err(last)
}
