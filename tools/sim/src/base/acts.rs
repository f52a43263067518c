//! The kinds of planned faults, by their names on the command line.

macro_rules! acts {
    ($($variant:ident $name:literal,)*) => {
        /// A kind of planned fault.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Act {
            $(#[doc = $name] $variant,)*
        }

        impl Act {
            pub(crate) const ALL: &[Act] = &[$(Act::$variant),*];

            /// The name on the command line.
            pub(crate) fn name(self) -> &'static str {
                match self { $(Act::$variant => $name),* }
            }
        }
    };
}

acts! {
    Kill "kill",
    PowerCut "power-cut",
    PowerCutAll "power-cut-all",
    Partition "partition",
    OneWay "one-way",
    Clog "clog",
    SlowLink "slow-link",
    WriteError "write-error",
    LyingSync "lying-sync",
    LostWrite "lost-write",
    Misdirect "misdirect",
    Rot "rot",
    ReadErrors "read-errors",
    ReadRot "read-rot",
    DiskFull "disk-full",
    SlowDisk "slow-disk",
    StuckDisk "stuck-disk",
    Pause "pause",
    Stall "stall",
    WallJump "wall-jump",
    WallFreeze "wall-freeze",
    Drift "drift",
    EmptyDisk "empty-disk",
    Transfer "transfer",
    Members "members",
    Drain "relieve",
    TriggeredFault "ambush",
    ArchiveOutage "archive-outage",
    ArchiveLosses "archive-losses",
    ArchiveSlow "archive-slow",
    ArchiveExchange "archive-exchange",
    OldDisk "old-disk",
}
