//! Declares the faults and the operations as tables.

/// An enum with a name for each variant, and a weight that says how often a schedule has it.
macro_rules! actions {
    ($name:ident: $($variant:ident = $text:literal, $weight:literal;)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $($variant,)+
        }

        impl $name {
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)+
                }
            }

            pub fn weight(self) -> usize {
                match self {
                    $(Self::$variant => $weight,)+
                }
            }
        }
    };
}
