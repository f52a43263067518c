//! What can be wrong with a cluster. The verdict of `status`, the series of the problem metric and
//! the alert rules all follow from this table, so a new cause cannot lack one of them.

/// The health of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// Nothing needs an operator yet.
    Healthy,
    /// All sessions accept appends, but something needs an operator.
    Degraded,
    /// Some sessions accept no appends.
    Unavailable,
}

impl Verdict {
    pub const fn name(self) -> &'static str {
        match self {
            Verdict::Healthy => "healthy",
            Verdict::Degraded => "degraded",
            Verdict::Unavailable => "unavailable",
        }
    }
}

macro_rules! causes {
    ($($variant:ident $name:literal $verdict:ident;)*) => {
        /// A kind of problem.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Cause {
            $($variant,)*
        }

        impl Cause {
            /// Every cause, in the order of the table.
            pub const ALL: &[Cause] = &[$(Cause::$variant),*];

            /// Its name in metrics and in the reports of nodes.
            pub const fn name(self) -> &'static str {
                match self { $(Cause::$variant => $name),* }
            }

            /// The best verdict that a cluster with this problem gets.
            pub const fn verdict(self) -> Verdict {
                match self { $(Cause::$variant => Verdict::$verdict),* }
            }
        }
    };
}

causes! {
    NoLeader            "no_leader"             Unavailable;
    Divided             "divided"               Unavailable;
    NotOpened           "not_opened"            Unavailable;
    NodeDown            "node_down"             Degraded;
    NodeElsewhere       "node_elsewhere"        Degraded;
    NotReady            "node_not_ready"        Degraded;
    StartedOnCopy       "started_on_copy"       Degraded;
    OtherAuthMode       "other_auth_mode"       Degraded;
    ShortOfCpu          "short_of_cpu"          Degraded;
    NodeSlow            "node_slow"             Degraded;
    ClockWrong          "clock_wrong"           Degraded;
    DiskFull            "disk_full"             Degraded;
    DiskLow             "disk_low"              Degraded;
    DiskFilling         "disk_filling"          Healthy;
    DiskOverBound       "disk_over_bound"       Degraded;
    SessionStoreFull    "session_store_full"    Degraded;
    SessionStoreFilling "session_store_filling" Healthy;
    ErasureBlocked      "erasure_blocked"       Degraded;
    DamagedTable        "damaged_table"         Degraded;
    DataReplaced        "data_replaced"         Healthy;
    ArchiveDown         "archive_down"          Degraded;
    ArchiveStalled      "archive_stalled"       Degraded;
    ArchiveUnsuitable   "archive_unsuitable"    Degraded;
    ArchiveConflict     "archive_conflict"      Degraded;
    ArchiveNotOwned     "archive_not_owned"     Degraded;
    ArchiveNotRestored  "archive_not_restored"  Healthy;
    ArchivesDiffer      "archives_differ"       Degraded;
    ArchiveChanged      "archive_changed"       Degraded;
    ArchiveIncomplete   "archive_incomplete"    Degraded;
    ArchiveEventsLost   "archive_events_lost"   Degraded;
    BehindArchive       "behind_archive"        Degraded;
    CertificateExpires  "certificate_expires"   Degraded;
    BackendTokenExpires "backend_token_expires" Degraded;
    BackendTokenFuture  "backend_token_future"  Degraded;
    SigningKeysDiffer   "signing_keys_differ"   Degraded;
    IssuerKeys          "issuer_keys_missing"   Degraded;
    Subscriptions       "subscriptions_fail"    Degraded;
    FeedStuck           "feed_stuck"            Degraded;
    FeedLagging         "feed_lagging"          Healthy;
    ClientsRefused      "clients_refused"       Healthy;
}
