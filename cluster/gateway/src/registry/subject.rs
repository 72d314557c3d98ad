//! Which part of the registry a handle reaches. Each subject is a type, named after the file that has its methods.
//! A controller lists its subjects with [`grant`], and a call to any other does not compile. A function that several
//! controllers call with their own handles asks for `Registry<impl Has<subject::Nodes>>`.

/// A set of tables that includes those of `Subject`.
#[diagnostic::on_unimplemented(message = "`{Self}` lacks `{Subject}`; add it to the controller's `grant!`")]
pub trait Has<Subject>: 'static {}

/// The tables of the composition root and of the API's handlers.
pub enum All {}

impl<Subject> Has<Subject> for All {}

/// Declares the tables of a controller, such as `grant!(Tables: Nodes, Labels)`. Its unit tests get all tables, since
/// they also write the rows that it only reads.
macro_rules! grant {
    ($name:ident: $($subject:ident),+) => {
        #[cfg(test)]
        pub type $name = $crate::registry::subject::All;
        #[cfg(not(test))]
        pub enum $name {}
        $(
            #[cfg(not(test))]
            impl $crate::registry::Has<$crate::registry::subject::$subject> for $name {}
        )+
    };
}
pub(crate) use grant;

pub enum Admissions {}
pub enum Alarms {}
pub enum Audit {}
pub enum Backup {}
pub enum Beginning {}
pub enum Cluster {}
pub enum Compact {}
pub enum Excerpt {}
pub enum Handouts {}
pub enum Invites {}
pub enum Labels {}
pub enum Leader {}
pub enum Membership {}
pub enum NodeKeys {}
pub enum Nodes {}
pub enum Operators {}
pub enum Owner {}
pub enum PreviousRelease {}
pub enum Records {}
pub enum RecoveryCopies {}
pub enum Restored {}
pub enum Revocations {}
pub enum Roles {}
pub enum Rotation {}
pub enum SealingKey {}
pub enum SignedInvites {}
pub enum Sites {}
pub enum Statements {}
pub enum Tasks {}
pub enum Updates {}
