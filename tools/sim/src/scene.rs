//! Scenes of a large cluster: a hundred nodes in three zones, 4,096 groups and a hundred thousand sessions, unless
//! options say otherwise. A scene has the checkers of every run, and measures what the cluster does meanwhile.
//!
//! ```text
//! setup     the options of a scene
//! script    what happens to the cluster
//! load      requests for all sessions, routed as a node without data routes them
//! meter     messages and bytes between nodes
//! figures   what is printed
//! audit     every session at every member, and the lists
//! ```

mod audit;
mod figures;
mod load;
mod meter;
mod script;
mod setup;

use model::api::Reply;
use model::ids::GroupId;

use crate::options::Options;
use crate::run::{Report, found};
use crate::scene::load::Load;
use crate::scene::meter::Meter;
use crate::world::World;

pub(crate) use setup::Scene;

/// The part of the world that only scenes have.
#[derive(Debug)]
pub(crate) struct Stage {
    /// The nodes that should hold each group, the preferred leader first.
    wanted: Vec<Vec<usize>>,
    /// The sessions of each group.
    sessions: Vec<Vec<usize>>,
    load: Load,
    pub(crate) meter: Meter,
    /// Answers to the audit's requests, by their numbers.
    answers: Vec<Option<Reply>>,
    figures: Vec<String>,
}

/// A step of a scene has failed, and the findings say why. The steps after it would only fail too.
#[derive(Debug)]
struct Failed;

pub(crate) fn run(scene: Scene, options: Options, trace: bool) -> Report {
    let mut world = found(options);
    world.trace = trace;
    world.stage = Some(Box::new(Stage::new(&world)));
    world.place_groups();
    let mut recovery = 0;
    let logs = world.play(scene).and_then(|()| {
        world.heal();
        let healed = world.now();
        world.check_liveness(healed);
        recovery = world.now() - healed;
        world.quiesce();
        world.rest("at rest again")?;
        world.measure_memory();
        Ok(world.audit_scene())
    });
    let figures = std::mem::take(&mut world.stage().figures);
    Report { figures, ..world.report(&logs.unwrap_or_default(), recovery) }
}

impl Stage {
    fn new(world: &World) -> Stage {
        let groups = world.options.groups as usize;
        let (mut sessions, placement) = (vec![Vec::new(); groups], world.placement(0));
        for (session, name) in world.ground.names.iter().enumerate() {
            sessions[placement.founding_group(name.as_str()).0 as usize].push(session);
        }
        Stage {
            wanted: Vec::new(),
            sessions,
            load: Load::new(&world.options),
            meter: Meter::new(groups),
            answers: Vec::new(),
            figures: Vec::new(),
        }
    }
}

impl World {
    fn stage(&mut self) -> &mut Stage {
        self.stage.as_mut().expect("a scene is played")
    }

    fn staged(&self) -> &Stage {
        self.stage.as_ref().expect("a scene is played")
    }

    /// Computes which nodes should hold each group now.
    fn place_groups(&mut self) {
        let nodes = |group| {
            let wanted = self.wanted(GroupId(group)).into_iter();
            wanted.map(|name| self.place_of(name).expect("a node of the cluster")).collect()
        };
        self.stage().wanted = (0..self.options.groups).map(nodes).collect();
    }

    /// The node that serves a request for a session which arrives at `node`. In a scene few nodes hold the session, so
    /// any other node passes the request on to one of them.
    pub(crate) fn serving(&self, node: usize, session: &str) -> usize {
        if self.stage.is_none() {
            return node;
        }
        let members = self.checker.members(self.placement(node).founding_group(session).0);
        if members.is_member(self.nodes[node].id()) {
            return node;
        }
        let voter = members.voters[node % members.voters.len()];
        self.place_of(shard::cluster::tag(voter)).expect("a node of the cluster")
    }
}
