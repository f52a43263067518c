//! The limits of a node that its driver does not set, and how they were chosen.

/// The most terms a message may be ahead of its receiver: 50 days of an election every millisecond.
/// Without this limit one malformed message could use up all terms.
pub(crate) const TERMS_AHEAD_MAX: u64 = 1 << 32;
/// The most messages that wait for the disk. Further ones are dropped, as if the network had lost
/// them.
pub(crate) const DEFERRED_MESSAGES_MAX: usize = 1024;
/// The most reads that wait in one node. Further ones fail at once.
pub(crate) const READS_MAX: usize = 4096;
/// Capacity for this many entries is never released.
pub(crate) const CAPACITY_KEPT: usize = 16;
/// The most removed nodes that a leader sends the log to: more than one membership change leaves
/// behind. Others ask again later.
pub(crate) const REMOVED_PEERS_MAX: usize = 8;
/// After this many election timeouts without the longest log that others reported, the node forgets
/// the report and asks again.
pub(crate) const REJOIN_RETRY_TIMEOUTS: u32 = 6;
/// Election timeouts for which a rejoining node that is no member asks after a leader or a
/// candidate has contacted it: it must still be able to vote when that candidate tries again.
pub(crate) const REJOIN_CONTACT_TIMEOUTS: u32 = ELECTION_TIMEOUTS_MAX + 1;
/// The most voters that other nodes name to a rejoining node: those of several changes. A longer
/// list is ignored.
pub(crate) const VOTERS_NAMED_MAX: usize = 64;
/// After this many failed elections the backoff begins to grow. It doubles each time.
pub(crate) const ELECTIONS_BEFORE_BACKOFF: u32 = 2;
/// The random part of an election timeout is at most this many times the usual one.
pub(crate) const WIDTH_MAX: u32 = 8;

/// The longest randomized election timeout, in multiples of `election_ticks`. A node without a
/// leader campaigns within this time, however many elections failed. The timer restarts when the
/// node votes for another one.
pub const ELECTION_TIMEOUTS_MAX: u32 = 1 + WIDTH_MAX;

const _: () = assert!(WIDTH_MAX.is_power_of_two(), "the width is doubled");
