//! Collects the nodes' status reports, for operators. A report is requested as a page of events of
//! a reserved session, so it needs no message of its own.

use bytes::Bytes;
use model::api::{Event, EventsPage, Reply};
use model::cluster::{MemberId, NameTag};
use model::ids::{Seq, SessionId};
use model::intent::REPORT_SESSION;
use model::request::{Query, Request, What};
use runtime::rt;
use shard::cluster::tag;

use crate::routing::gateway::Gateway;
use crate::routing::gather::GROUPS_TIMEOUT;

impl Gateway {
    /// Each node's status report, a JSON object.
    pub async fn reports(&self) -> Vec<(NameTag, Bytes)> {
        let mut reports = vec![(tag(self.hub().cluster.own), self.own_report())];
        for member in self.hub().clients.members() {
            reports.extend(self.member_report(member).await.map(|report| (member.tag(), report)));
        }
        reports
    }

    /// The status report of one other node; `None` if it is not connected or does not respond.
    pub async fn report_of(&self, node: NameTag) -> Option<Bytes> {
        self.member_report(self.hub().clients.member(node)?).await
    }

    async fn member_report(&self, member: MemberId) -> Option<Bytes> {
        let session = SessionId::new(REPORT_SESSION).expect("a name that is not empty");
        let page = EventsPage { session, cursor: Seq(0), limit: 1 };
        match rt::timeout(GROUPS_TIMEOUT, self.call_member(member, Query::Events(page))).await? {
            Ok(Reply::Events { events, .. }) => events.into_iter().next().map(|event| event.json),
            Ok(_) | Err(_) => None,
        }
    }

    /// This node's status report if another node's request asks for it; `None` for any other
    /// request.
    pub(crate) fn report_for(&self, request: &Request) -> Option<Reply> {
        let What::See(Query::Events(page)) = &request.what else { return None };
        if page.session.as_str() != REPORT_SESSION {
            return None;
        }
        let event = Event::new(Seq(1), self.own_report());
        Some(Reply::Events { events: vec![event], last_seq: Seq(1) })
    }

    fn own_report(&self) -> Bytes {
        let stopper = &self.hub().stopper;
        stopper.status().own_report(stopper.readiness())
    }
}
