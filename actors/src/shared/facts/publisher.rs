//! Makes the compiler enforce that each fact has one writer. Every method that writes a fact takes its
//! writer's [`Publisher`], and only the module that has claimed that publisher, with its children, can get
//! one. The writers are named by marker types, so that `Facts` imports no actor.

use std::marker::PhantomData;

/// Implemented by [`claim_publisher`]. A type can implement it only once, so a second claim does not compile.
pub(crate) trait Writer {
    /// A type that only the claiming module can construct.
    type Key;
}

/// The permission to write the facts that belong to the writer `W`.
#[derive(Clone, Copy)]
pub(crate) struct Publisher<W>(PhantomData<W>);

impl<W: Writer> Publisher<W> {
    pub const fn new(_: &W::Key) -> Self {
        Self(PhantomData)
    }

    /// Bypasses the claim, for the setters that tests call.
    #[cfg(feature = "stand-in")]
    pub(super) const fn unchecked() -> Self {
        Self(PhantomData)
    }

    /// Lets a unit test stand in for an actor.
    #[cfg(test)]
    pub const fn for_test() -> Self {
        Self(PhantomData)
    }
}

/// Makes the calling module the only writer of the facts of `$writer`, and defines its private `PUBLISHER`.
macro_rules! claim_publisher {
    ($writer:ident) => {
        pub(crate) struct PublisherKey(());

        impl $crate::shared::facts::publisher::Writer for $crate::shared::facts::publisher::$writer {
            type Key = PublisherKey;
        }

        const PUBLISHER: $crate::shared::facts::publisher::Publisher<
            $crate::shared::facts::publisher::$writer,
        > = $crate::shared::facts::publisher::Publisher::new(&PublisherKey(()));
    };
}
pub(crate) use claim_publisher;

macro_rules! writers {
    ($($writer:ident),*) => {
        $(
            #[derive(Clone, Copy)]
            pub(crate) enum $writer {}
        )*
    };
}

// Each is claimed by the module of the same name, or by a child of it.
writers!(
    Boot,
    Custody,
    Finalize,
    Held,
    Homes,
    Images,
    Membership,
    Regressions,
    Scheduler,
    Secrets,
    Service,
    Services,
    Serving,
    Settings,
    Statements,
    Trials,
    Unlock,
    Update,
    Wg
);
