//! What every other folder uses: time, random streams, counts and output.

pub(crate) mod acts;
pub(crate) mod count;
pub(crate) mod dice;
pub(crate) mod marks;
pub(crate) mod output;
pub(crate) mod queue;
