//! What a request tries to do, in the same words for all APIs.

macro_rules! actions {
    ($($variant:ident $name:literal;)*) => {
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
        pub enum Action {
            /// The request names no route.
            #[default]
            Unknown,
            $($variant,)*
        }

        impl Action {
            pub fn name(self) -> &'static str {
                match self {
                    Action::Unknown => "unknown",
                    $(Action::$variant => $name,)*
                }
            }
        }
    };
}

actions! {
    SessionCreate "session.create";
    SessionFork "session.fork";
    SessionCreateFor "session.create_for";
    SessionList "session.list";
    SessionRead "session.read";
    SessionAppend "session.append";
    SessionChange "session.change";
    SessionSetExpiry "session.set_expiry";
    SessionDelete "session.delete";
    DeletionRead "deletion.read";
    SessionRedact "session.redact";
    RedactionRead "redaction.read";
    ItemDelete "item.delete";
    RunChange "run.change";
    RunStop "run.stop";
    ChangesFollow "changes.follow";
    SocketOpen "socket.open";
    TokenIssue "token.issue";
    TokenRevoke "token.revoke";
    ContextRead "context.read";
    ContextChange "context.change";
    ContextDelete "context.delete";
    SubscriptionRead "subscription.read";
    SubscriptionChange "subscription.change";
    SubscriptionDelete "subscription.delete";
    OpsStatus "ops.status";
    OpsImport "ops.import";
    OpsDrain "ops.drain";
    OpsUndrain "ops.undrain";
    OpsTransfer "ops.transfer";
    OpsRelease "ops.release";
    OpsSuspend "ops.suspend";
    OpsResume "ops.resume";
    OpsMoveSessions "ops.move_sessions";
    OpsOpen "ops.open";
    OpsAcceptLoss "ops.accept_loss";
    OpsSkipComparison "ops.skip_comparison";
    OpsDoubleGroups "ops.double_groups";
    OpsAddMember "ops.add_member";
    OpsRemoveMember "ops.remove_member";
}

impl Action {
    /// Whether it shows users' data to the caller. A fork does, through the new session.
    pub(crate) fn is_read(self) -> bool {
        use Action as A;
        matches!(
            self,
            A::SessionFork
                | A::SessionList
                | A::SessionRead
                | A::DeletionRead
                | A::RedactionRead
                | A::ChangesFollow
                | A::ContextRead
                | A::SubscriptionRead
        )
    }
}
