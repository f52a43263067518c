//! Carries requests and tails from clients to nodes, and answers back.

use histories::verdict::Kind;
use model::api::{Reply, TailMessage, TailOpen};
use model::request::{Query, Request, What};
use shard::effect::{Input, TailId, Ticket, ToShard};

use crate::base::count::Reached;
use crate::clients::client::{Move, names_table};
use crate::machines::node::Caller;
use crate::machines::tasks::TaskReply;
use crate::world::archiving::ARCHIVER;
use crate::world::event::Event;
use crate::world::{HARNESS, World};

/// Microseconds for a message between a client and a node.
const CLIENT_MICROS: u64 = 200;
/// Number of bad reads after which a node may report a page of an intact table as damaged.
const BAD_READS_MIN: u64 = 3;

impl World {
    /// Handles an event between a client and a node.
    pub(crate) fn client_event(&mut self, event: Event) {
        let Some(event) = self.load_event(event) else { return };
        let Some(event) = self.eraser_event(event) else { return };
        let Some(event) = self.forker_event(event) else { return };
        let Some(event) = self.worker_event(event) else { return };
        let Some(event) = self.script_event(event) else { return };
        let now = self.now();
        let (client, moves) = match event {
            Event::Wake { client } => (client, self.clients[client].wake(&mut self.ground, now)),
            Event::Timeout(Caller { client, number }) => {
                let ground = &mut self.ground;
                (client, self.clients[client].time_out(number, ground, now))
            }
            Event::CutOff(Caller { client, number }) if client != HARNESS => {
                (client, self.clients[client].cut_off(number, &mut self.ground, now))
            }
            Event::Answer(Caller { client: HARNESS, number }, reply) => {
                // An answer to an earlier request is dropped.
                if number == self.asked {
                    self.heard = Some(reply);
                }
                return;
            }
            Event::Answer(Caller { client, number }, reply) => {
                let ground = &mut self.ground;
                (client, self.clients[client].answer(number, reply, ground, now))
            }
            Event::TailMessage(Caller { client, number }, message) => {
                let ground = &mut self.ground;
                (client, self.clients[client].tail_message(number, message, ground, now))
            }
            Event::Arrive { caller, node, request } => return self.arrive(caller, node, request),
            Event::Follow { caller, node, open } => return self.follow(caller, node, open),
            Event::Credit { caller, bytes } => {
                let input = |tail| Input::Client(ToShard::Credit { tail, bytes });
                return self.tell_tail(caller, false, input);
            }
            Event::HangUp(caller) => {
                return self.tell_tail(caller, true, |tail| Input::Client(ToShard::Close { tail }));
            }
            _ => return,
        };
        self.carry_out(client, moves);
    }

    pub(crate) fn carry_out(&mut self, client: usize, moves: Vec<Move>) {
        let now = self.now();
        for step in moves {
            let caller = |number| Caller { client, number };
            let (at, event) = match step {
                Move::Wake { after } => (now + after, Event::Wake { client }),
                Move::Timeout { after, number } => (now + after, Event::Timeout(caller(number))),
                Move::Request { after, node, number, request } => {
                    let at = now + after + CLIENT_MICROS + self.turns.below(CLIENT_MICROS);
                    let node = request.session().map_or(node, |id| self.serving(node, id.as_str()));
                    (at, Event::Arrive { caller: caller(number), node, request })
                }
                Move::Follow { after, node, number, open } => {
                    let (caller, node) =
                        (caller(number), self.serving(node, open.session.as_str()));
                    (now + after + CLIENT_MICROS, Event::Follow { caller, node, open })
                }
                Move::Credit { after, number, bytes } => {
                    let caller = caller(number);
                    (now + after + CLIENT_MICROS, Event::Credit { caller, bytes })
                }
                Move::HangUp { number } => (now + CLIENT_MICROS, Event::HangUp(caller(number))),
            };
            self.queue.plan(at, event);
        }
    }

    /// Delivers a request to a node. If the node is down, it refuses the connection.
    pub(crate) fn arrive(&mut self, caller: Caller, node: usize, request: Request) {
        let shards = u64::from(self.nodes[node].shards);
        let shard = match request.session() {
            Some(session) => self.placement(node).shard_of(session.as_str()).0,
            // A list needs all shards; a retry goes to the next one.
            None => u32::try_from(caller.number % shards).expect("a shard of the node"),
        };
        self.arrive_at(caller, (node, shard), request);
    }

    /// The same for a certain shard.
    pub(crate) fn arrive_at(
        &mut self,
        caller: Caller,
        (node, shard): (usize, u32),
        mut request: Request,
    ) {
        self.next_name += 1;
        let ticket = Ticket(self.next_name);
        if matches!(request.what, What::See(Query::List(_))) {
            self.check_summary_age(node, shard);
        }
        let Some(process) = &mut self.nodes[node].process else {
            let at = self.now() + CLIENT_MICROS;
            return self.queue.plan(at, Event::CutOff(caller));
        };
        process.tickets.insert(ticket, caller);
        if let What::See(Query::List(list)) = &request.what {
            self.list_checkers[node].note_list(ticket, list);
        }
        // Like a gateway's confirmation, this holds only for the process of the previous step.
        let previous = process.confirmed.get(&caller.client);
        request.is_confirmed &=
            previous.is_some_and(|it| caller.number.checked_sub(1) == Some(*it));
        self.counters.reach_times(Reached::ConfirmedStep, request.is_confirmed.into());
        self.input(node, shard, Input::Client(ToShard::Request { ticket, request }));
    }

    fn follow(&mut self, caller: Caller, node: usize, open: TailOpen) {
        let shard = self.placement(node).shard_of(open.session.as_str()).0;
        self.next_name += 1;
        let tail = TailId(self.next_name);
        let Some(process) = &mut self.nodes[node].process else {
            let at = self.now() + CLIENT_MICROS;
            return self.queue.plan(at, Event::CutOff(caller));
        };
        process.tails.insert(tail, (caller, shard));
        process.followers.insert(caller, tail);
        self.input(node, shard, Input::Client(ToShard::Open { tail, what: open.into() }));
    }

    fn tell_tail(&mut self, caller: Caller, ends: bool, input: impl Fn(TailId) -> Input) {
        for node in 0..self.nodes.len() {
            let Some(process) = &mut self.nodes[node].process else { continue };
            let Some(tail) = process.followers.get(&caller).copied() else { continue };
            let (_, shard) = process.tails[&tail];
            if ends {
                process.followers.remove(&caller);
                process.tails.remove(&tail);
            }
            return self.input(node, shard, input(tail));
        }
    }

    /// Checks that a node blames a table only if its disk has a fault.
    fn check_table_refusal(&mut self, node: usize, reply: &Reply) {
        let Reply::Refused(refusal) = reply else { return };
        let this = &self.nodes[node];
        let has_fault = this.rotten || this.disks.iter().any(|it| BAD_READS_MIN <= it.bad_reads);
        self.counters.reach_times(Reached::TableRefusal, names_table(refusal).into());
        if names_table(refusal) && !has_fault {
            let text = format!("node {node} has intact disks, but says: {}", refusal.message);
            self.findings.add(Kind::WrongRefusal, text);
        }
    }

    pub(crate) fn reply(&mut self, node: usize, ticket: Ticket, reply: Reply) {
        self.check_table_refusal(node, &reply);
        self.check_lists(node, ticket, &reply);
        let at = self.now() + CLIENT_MICROS + self.turns.below(CLIENT_MICROS);
        let Some(process) = &mut self.nodes[node].process else { return };
        let caller = process.tickets.remove(&ticket);
        let caller = caller.expect("a reply answers a request, once");
        if matches!(reply, Reply::Session(_)) {
            process.confirmed.insert(caller.client, caller.number);
        }
        let event = match caller {
            Caller { client: ARCHIVER, number } => {
                let (life, answer) = (self.nodes[node].life, TaskReply::Shard(reply));
                Event::Task { node, life, number, answer }
            }
            client => Event::Answer(client, reply),
        };
        self.queue.plan(at, event);
    }

    pub(crate) fn tail(&mut self, node: usize, tail: TailId, message: TailMessage) {
        let at = self.now() + CLIENT_MICROS;
        let Some(process) = &mut self.nodes[node].process else { return };
        let Some((caller, _)) = process.tails.get(&tail).copied() else { return };
        if !matches!(message, TailMessage::Opened | TailMessage::Events { .. }) {
            process.tails.remove(&tail);
            process.followers.remove(&caller);
        }
        self.queue.plan(at, Event::TailMessage(caller, message));
    }
}
