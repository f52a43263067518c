//! The first section of a report: one round of the `product` scenario for each side.

use serde_json::{Value, json};

use crate::options::{Common, Product, Survey};
use crate::scenario::product::peer::{self, Programs};
use crate::scenario::product::side::{Side, Software};
use crate::scenario::product::{Outcome, chart, store, timeline, traffic};
use crate::scenario::smoke;
use crate::server::Binary;
use crate::survey::plan;
use crate::survey::subject::Subject;

pub(super) const TITLE: &str = "A chat product";

#[derive(Debug)]
pub(crate) struct ChatProduct {
    pub(super) load: String,
    pub(super) sides: Vec<Measured>,
}

#[derive(Debug)]
pub(super) struct Measured {
    pub(super) side: Side,
    pub(super) includes: String,
    pub(super) outcome: Outcome,
}

impl ChatProduct {
    /// Adds the faults of Starcite to `failures`, and those of the peer to `notes`.
    pub(super) fn measure(
        survey: &Survey,
        common: &Common,
        binary: Binary,
        peer: Option<Programs>,
        [failures, notes]: [&mut Vec<String>; 2],
    ) -> Option<ChatProduct> {
        let answers = plan::answers(survey)[0];
        let (visits, seconds) = (answers.get().div_ceil(2), survey.product_seconds.into());
        let options = match common.smoke {
            true => smoke::product_options(),
            false => Product { answers, users: answers, visits, seconds, ..Product::default() },
        };
        let load = traffic::describe(&options);
        let mut contenders = vec![(Subject::Starcite.name().into(), Software::Starcite(binary))];
        contenders.extend(peer.map(|programs| (peer::NAME.to_owned(), Software::Peer(programs))));

        let mut sides = Vec::new();
        for side in Side::all(&contenders, &[], |note| notes.push(note)) {
            eprintln!("{TITLE}, {}: {load}", side.name);
            match one_round(&side, &options, common) {
                Ok(outcome) => {
                    sides.push(Measured { includes: side.describe(&options), side, outcome });
                }
                Err(failure) => {
                    let fault = format!("{TITLE}, {}", side.explain(&failure));
                    eprintln!("  {fault}");
                    if matches!(side.software, Software::Starcite(_)) {
                        failures.push(fault);
                        break;
                    }
                    notes.push(fault);
                }
            }
        }
        (!sides.is_empty()).then_some(ChatProduct { load, sides })
    }

    pub(super) fn chart(&self) -> String {
        let sides: Vec<_> = self.sides.iter().map(|it| &it.side).collect();
        let figures: Vec<_> = self.sides.iter().map(|it| it.outcome.figures()).collect();
        chart::draw(&sides, &format!("One round: {}.", self.load), |side, name| {
            let place = sides.iter().position(|it| it.name == side.name)?;
            figures[place].iter().find(|it| it.name == name).map(|it| it.value)
        })
    }

    pub(super) fn plots(&self) -> Vec<String> {
        let sides: Vec<_> =
            self.sides.iter().map(|it| (&*it.side.name, &it.outcome.timeline)).collect();
        timeline::plots(&sides)
    }

    pub(super) fn json(&self) -> Value {
        let side = |Measured { side, includes, outcome }: &Measured| {
            let figures = outcome.figures();
            json!({
                "subject": side.name,
                "includes": includes,
                "figures": Value::from_iter(figures.iter().map(|it| (&it.name, it.value))),
                "units": Value::from_iter(figures.iter().map(|it| (&it.name, it.unit.to_string()))),
            })
        };
        json!({"load": self.load, "sides": Value::from_iter(self.sides.iter().map(side))})
    }
}

fn one_round(side: &Side, options: &Product, common: &Common) -> store::Result<Outcome> {
    let mut servers = side.start(options, common)?;
    servers.settle()?;
    let outcome = servers.measure()?;
    servers.stop()?;
    outcome.fault.clone().map_or(Ok(outcome), |fault| Err(fault.into()))
}
