//! Checks lists, and the summaries by which a node skips shards.

use histories::verdict::Kind;
use model::api::{List, Reply, SessionRow, Visibility};
use model::ids::GroupId;
use model::json;
use raft::{Body, Message, Role};
use shard::ListProbe;
use shard::effect::Ticket;

use crate::base::count::Reached;
use crate::world::World;

impl World {
    /// Checks a response as it leaves its shard.
    pub(in crate::world) fn check_lists(&mut self, node: usize, ticket: Ticket, reply: &Reply) {
        let placement = self.placement(node);
        let checker = &mut self.list_checkers[node];

        if let Some(session) = checker.omitted(ticket, reply, placement) {
            let text = format!("a list of node {node} lacks {session}, which that node has shown");
            self.findings.add(Kind::ListWrong, text);
        }
        if let Reply::Session(row) = reply
            && self.ground.place_of(&row.id).is_some()
        {
            checker.note_shown(&row.id);
            self.check_row_against_summary(node, row);
        }
    }

    /// No list that follows a response may skip the shard of the row that the response shows.
    fn check_row_against_summary(&mut self, node: usize, row: &SessionRow) {
        let placement = self.placement(node);
        let now = self.nodes[node].clock.now(self.now()).monotonic;
        let running = self.nodes[node].running(placement.shard_of(row.id.as_str()).0);
        let Some(summary) = running.and_then(|running| running.summary.as_ref()) else { return };
        if !summary.groups().contains(placement, placement.hash_slot(row.id.as_str())) {
            return;
        }

        let visibility = if row.hidden { Visibility::Hidden } else { Visibility::Active };
        let texts = json::texts(&row.metadata).map(|(name, value)| (name.into(), value.into()));
        let list = List { visibility, metadata: texts.collect(), ..List::default() };
        if summary.rules_out(&ListProbe::of(&list), now) {
            let text = format!("node {node} would skip the shard of {} for {list:?}", row.id);
            self.findings.add(Kind::ListWrong, text);
        }
    }

    /// A list must ask a shard that has not ticked for so long that another node may lead.
    pub(in crate::world) fn check_summary_age(&mut self, node: usize, shard: u32) {
        let now = self.nodes[node].clock.now(self.now()).monotonic;
        let Some(running) = self.nodes[node].running(shard) else { return };
        let Some(summary) = &running.summary else { return };

        let nothing = List { metadata: vec![("no".into(), "session".into())], ..List::default() };
        let is_skipped = summary.rules_out(&ListProbe::of(&nothing), now);
        let is_silent = now.since(running.ticked_at).as_micros() >= self.options.election();
        self.counters.reach_times(Reached::ShardRuledOut, is_skipped.into());
        self.counters.reach_times(Reached::SummaryExpired, is_silent.into());
        if is_skipped && is_silent {
            let text = format!("node {node} would skip shard {shard}, which does not tick");
            self.findings.add(Kind::ListWrong, text);
        }
    }

    /// A node that votes for another one must no longer count the group as covered.
    pub(in crate::world) fn check_vote_against_summary(
        &mut self,
        node: usize,
        group: GroupId,
        message: &Message,
    ) {
        if !matches!(message.body, Body::VoteReply { granted: true }) {
            return;
        }
        let shard = self.placement(node).shard(group);
        let Some(running) = self.nodes[node].running(shard.0) else { return };
        let mut covered = running.summary.iter().flat_map(|summary| summary.groups().iter());
        if !covered.any(|range| range.group == group) {
            return;
        }

        // A vote waits for the disk, and the group may have changed since.
        let mut groups = running.shard.statuses().zip(running.shard.memberships());
        let may_list = groups.any(|((id, status), members)| {
            id == group && (status.role == Role::Leader || members.voters == [message.from])
        });
        if !may_list {
            let text = format!("node {node} votes in group {}, and still lists it", group.0);
            self.findings.add(Kind::ListWrong, text);
        }
    }
}
