//! Runs registry and mesh calls on the blocking thread pool.

use std::sync::Arc;

use crate::clients::sql::SqlError;

/// For the shared registry, and for any controller that holds it.
pub trait Blocking<S> {
    /// `work` runs to its end even if the caller is cancelled. Its panic is an error for a request, and a failure for a loop.
    async fn blocking<T: Send + 'static, E: From<SqlError> + Send + 'static>(
        &self,
        work: impl FnOnce(&S) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E>;

    /// The same, for work in which only the store can fail.
    async fn store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&S) -> Result<T, SqlError> + Send + 'static,
    ) -> Result<T, SqlError> {
        self.blocking(work).await
    }
}

impl<S: Send + Sync + 'static> Blocking<S> for Arc<S> {
    async fn blocking<T: Send + 'static, E: From<SqlError> + Send + 'static>(
        &self,
        work: impl FnOnce(&S) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E> {
        let shared = Arc::clone(self);
        let done = orama_runtime::blocking(move || work(&shared)).await;
        done.unwrap_or_else(|error| {
            orama_runtime::rethrow(error);
            Err(SqlError::Failed("a blocking task panicked or was cancelled".into()).into())
        })
    }
}
