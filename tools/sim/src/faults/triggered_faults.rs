//! Faults that are triggered by a certain message. Chance alone rarely hits the few microseconds in
//! which one node knows of a membership change, a new leader or a snapshot, and the others do not.

use crate::base::dice::Dice;
use crate::base::queue::MILLI;

/// The message that triggers a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Trigger {
    /// A leader sends a membership change.
    Members,
    /// A leader sends the beginning of a change of voters (joint consensus).
    Joint,
    /// A leader sends a new set of voters, in one step or as joint consensus.
    Voters,
    /// A leader sends the end of a change of voters.
    Left,
    /// A leader sends the first entry of its term.
    Lead,
    /// A leader asks another node to start an election.
    Stand,
    /// A node offers a snapshot.
    Offer,
    /// A node grants its vote.
    Vote,
    /// A leader sends commands to a follower.
    Commands,
    /// A leader sends the entry that splits its group.
    Split,
}

impl Trigger {
    /// The triggers of runs without a theme.
    pub(crate) const ALL: &[Trigger] = &[
        Trigger::Members,
        Trigger::Lead,
        Trigger::Stand,
        Trigger::Offer,
        Trigger::Vote,
        Trigger::Commands,
    ];
}

/// The fault, which hits the sender of the message unless stated otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Strike {
    Kill,
    /// Its machine loses power.
    PowerCut,
    Pause,
    /// Its disk stalls.
    Stick,
    /// It is cut off in both directions.
    Isolate,
    /// Its messages are lost.
    Silence,
    /// The sender and the joining voters are cut off from the other old voters. Each side may have
    /// a majority of the voters that it knows of. The cut lasts until long after a new leader was
    /// elected.
    Sunder,
    /// The sender and half of the others are cut off from the rest. If the message changes the
    /// members, the leaving nodes are cut off from the remaining ones.
    Split,
    /// The receiver gets no more messages.
    Deafen,
    /// The sender is paused until the others have another leader, and then continues alone for a
    /// while. Clients may find a leader that was deposed.
    Sleep,
    /// Only the receiver is connected to the sender, and soon no node is. The receiver's disk
    /// stalls until about the time when the others have another leader.
    Strand,
    /// The same, but then the receiver's disk is slow, so that what it had accepted is written bit
    /// by bit.
    Trickle,
    /// Only the receiver hears the sender, and the receiver's disk forgets what it accepts. Then
    /// the sender is paused for about as long as the others need to elect another leader, but not
    /// so long that it counts as lost.
    Forget,
}

impl Strike {
    /// The faults of runs without a theme.
    pub(crate) const ALL: &[Strike] = &[
        Strike::Kill,
        Strike::PowerCut,
        Strike::Pause,
        Strike::Stick,
        Strike::Isolate,
        Strike::Silence,
        Strike::Split,
        Strike::Deafen,
    ];
}

/// A fault that waits for its trigger.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TriggeredFault {
    pub(crate) trigger: Trigger,
    pub(crate) strike: Strike,
    /// Number of such messages to ignore first.
    pub(crate) skips: u64,
    /// Microseconds from the message to a fault that is not immediate.
    pub(crate) after: u64,
    /// Duration in microseconds.
    pub(crate) lasts: u64,
    /// Random bits.
    pub(crate) bits: u64,
}

impl TriggeredFault {
    /// Draws a random one.
    pub(crate) fn draw(
        dice: &mut Dice,
        triggers: &[Trigger],
        strikes: &[Strike],
        lasts: u64,
    ) -> TriggeredFault {
        let (trigger, strike) = (dice.pick(triggers), dice.pick(strikes));
        let skips = dice.pick(&[0, 0, 1, 2, 5]);
        TriggeredFault {
            trigger,
            strike,
            // The nodes that are cut off must not have received the change before.
            skips: if strike == Strike::Sunder { 0 } else { skips },
            after: dice.spread(1, 50 * MILLI),
            lasts: lasts.max(100 * MILLI),
            bits: dice.bits(),
        }
    }
}
