//! All kinds of archives behave the same: the tests run with a directory, a real S3 store and a
//! real PostgreSQL.

#![allow(clippy::unwrap_used, reason = "a test that can't go on has failed")]

extern crate starcite_archive as archive;

mod browse;
mod cache;
mod conflicts;
mod connecting;
mod deletions;
mod encodings;
mod events;
mod foreign_tables;
mod incarnations;
mod owners;
mod packed;
mod place;
mod postgres;
mod records;
mod sessions;
mod values;

/// Creates a test of each case for each kind of archive, in the layout `v1`.
macro_rules! everywhere {
    ($($case:ident)*) => {
        crate::everywhere!(@ local Local [test] $($case)*);
        crate::everywhere!(@ s3 S3 [test, ignore = "needs an S3 server"] $($case)*);
        crate::everywhere!(@ postgres Postgres [test, ignore = "needs PostgreSQL"] $($case)*);
    };
    (@ $module:ident $kind:ident $attributes:tt $($case:ident)*) => {
        mod $module {
            $(crate::everywhere!($attributes $kind $case);)*
        }
    };
    ([$($attribute:meta),*] $kind:ident $case:ident) => {
        $(#[$attribute])*
        fn $case() {
            super::$case(&crate::place::TestArchive::new(crate::place::Kind::$kind));
        }
    };
}
pub(crate) use everywhere;
