//! Shows the [checker of lists](crate::checkers::lists) what each process receives and responds.

use histories::verdict::Kind;
use model::api::Reply;
use shard::effect::Ticket;

use crate::world::World;

impl World {
    pub(super) fn check_lists(&mut self, node: usize, ticket: Ticket, reply: &Reply) {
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
        }
    }
}
