//! The first section of a report: one round of the `product` scenario for each side.

use std::path::Path;

use serde_json::{Value, json};

use crate::options::{Common, Product, Survey};
use crate::scenario::product::peer::{self, Programs};
use crate::scenario::product::{Outcome, Side, timeline, traffic};
use crate::scenario::smoke;
use crate::survey::subject::Subject;
use crate::survey::{plan, rig};

pub(super) const TITLE: &str = "A chat product";

#[derive(Debug)]
pub(crate) struct ChatProduct {
    pub(super) load: String,
    pub(super) sides: Vec<Measured>,
}

#[derive(Debug)]
pub(super) struct Measured {
    pub(super) name: &'static str,
    pub(super) includes: String,
    pub(super) outcome: Outcome,
}

impl ChatProduct {
    /// Adds the faults of Starcite to `failures`, and those of the peer to `notes`.
    pub(super) fn measure(
        survey: &Survey,
        common: &Common,
        program: &Path,
        peer: Option<Programs>,
        [failures, notes]: [&mut Vec<String>; 2],
    ) -> Option<ChatProduct> {
        let answers = plan::answers(survey)[0];
        let (visits, seconds) = (answers.get().div_ceil(2), survey.product_seconds.into());
        let options = match common.smoke {
            true => smoke::product_options(),
            false => Product { answers, users: answers, visits, seconds, ..Product::default() },
        };
        let (load, mut sides) = (traffic::describe(&options), Vec::new());
        let ours = Side::Starcite(program.to_owned(), Some(rig::environment(1)));
        let ours = (Subject::Starcite.name(), ours, failures);
        let peer = peer.map(|programs| (peer::NAME, Side::Peer(programs), notes));
        for (name, side, faults) in [ours].into_iter().chain(peer) {
            eprintln!("{TITLE}, {name}: {load}");
            match side.measure(&options, common) {
                Err(fault) | Ok(Outcome { fault: Some(fault), .. }) => {
                    eprintln!("  {fault}");
                    faults.push(format!("{TITLE}, {name}: {fault}"));
                    break;
                }
                Ok(outcome) => {
                    sides.push(Measured { name, includes: side.describe(&options), outcome });
                }
            }
        }
        (!sides.is_empty()).then_some(ChatProduct { load, sides })
    }

    pub(super) fn plots(&self) -> Vec<String> {
        let sides: Vec<_> = self.sides.iter().map(|it| (it.name, &it.outcome.timeline)).collect();
        timeline::plots(&sides)
    }

    pub(super) fn json(&self) -> Value {
        let side = |Measured { name, includes, outcome }: &Measured| {
            let figures = outcome.figures();
            json!({
                "subject": name,
                "includes": includes,
                "figures": Value::from_iter(figures.iter().map(|it| (&it.name, it.value))),
                "units": Value::from_iter(figures.iter().map(|it| (&it.name, it.unit.to_string()))),
            })
        };
        json!({"load": self.load, "sides": Value::from_iter(self.sides.iter().map(side))})
    }
}
