//! The open connections over which other nodes send client requests to one core. When such a
//! connection breaks, it is unknown whether requests sent over it, and their replies, arrived. So
//! each end is notified of every broken connection, even while others from the same node are open.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use model::cluster::MemberId;

use super::handshake::RemoteNode;

/// One core's connections from other nodes on the lane of client requests.
#[derive(Debug, Default)]
pub(crate) struct Callers(RefCell<BTreeMap<MemberId, Calls>>);

/// The connections from one process.
#[derive(Debug)]
struct Calls {
    started_at: u64,
    /// Keyed by the core of that process. Never empty.
    open: BTreeMap<u32, Rc<()>>,
}

/// An open connection.
#[derive(Debug)]
pub(crate) struct Caller {
    member: MemberId,
    core: u32,
    mark: Rc<()>,
}

impl Callers {
    /// Adds a new connection, and reports it. An older connection from the same core, or from an
    /// earlier process, is a leftover. It is reported as closed first, so that neither its tickets
    /// nor its tails are mistaken for those of the new connection.
    pub(crate) fn enter(
        &self,
        remote: &RemoteNode,
        mut report: impl FnMut(MemberId, bool),
    ) -> Caller {
        let (member, started_at) = (remote.identity.member, remote.identity.started_at);
        let mark = Rc::new(());
        let mut callers = self.0.borrow_mut();
        let calls =
            callers.entry(member).or_insert_with(|| Calls { started_at, open: BTreeMap::new() });
        let earlier = calls.started_at != started_at;
        if earlier {
            *calls = Calls { started_at, open: BTreeMap::new() };
        }
        let leftover = calls.open.insert(remote.core, Rc::clone(&mark)).is_some();
        drop(callers);
        if earlier || leftover {
            report(member, false);
        }
        report(member, true);
        Caller { member, core: remote.core, mark }
    }

    /// Removes a connection, and reports that unless another one has replaced it.
    pub(crate) fn leave(&self, caller: &Caller, mut report: impl FnMut(MemberId, bool)) {
        let Caller { member, core, mark } = caller;
        let mut callers = self.0.borrow_mut();
        let Some(calls) = callers.get_mut(member) else { return };
        if !calls.open.get(core).is_some_and(|open| Rc::ptr_eq(open, mark)) {
            return;
        }
        calls.open.remove(core);
        let others = !calls.open.is_empty();
        if !others {
            callers.remove(member);
        }
        drop(callers);
        report(*member, false);
        if others {
            report(*member, true);
        }
    }
}
