//! The names that released versions show to users.
