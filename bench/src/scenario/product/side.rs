//! The contenders of the scenario, and what each includes.

use crate::live::allow_connections;
use crate::options::{Common, Product, Setup};
use crate::scenario::product::Running;
use crate::scenario::product::peer::{self, Programs};
use crate::scenario::product::starcite::Nodes;
use crate::scenario::product::store::{Failure, Result, explain};
use crate::server::Binary;

#[derive(Debug, Clone)]
pub(crate) enum Software {
    Starcite(Binary),
    Peer(Programs),
}

#[derive(Debug)]
pub(crate) struct Side {
    /// It includes the set-up, unless all sides are complete.
    pub(crate) name: String,
    pub(crate) software: Software,
    pub(super) software_name: String,
    pub(super) setup: Setup,
}

impl Side {
    /// Each software in each set-up, ordered by set-up. Adds a note if a side is not installed.
    pub(crate) fn all(
        contenders: &[(String, Software)],
        setups: &[Setup],
        mut note: impl FnMut(String),
    ) -> Vec<Side> {
        let has_peer = contenders.iter().any(|it| matches!(it.1, Software::Peer(_)));
        let is_wanted = |setup: &Setup| match setups {
            [] => has_peer || *setup == Setup::Complete,
            _ => setups.contains(setup),
        };

        let mut sides = Vec::new();
        for setup in [Setup::Complete, Setup::Bare].into_iter().filter(is_wanted) {
            for (software_name, software) in contenders.iter().cloned() {
                let name = match setup {
                    _ if !is_wanted(&Setup::Bare) => software_name.clone(),
                    Setup::Complete => format!("{software_name}, complete"),
                    Setup::Bare => format!("{software_name}, bare"),
                };
                if let (Software::Peer(programs), Setup::Complete) = (&software, setup)
                    && let Err(why) = &programs.node
                {
                    note(format!("{name} is not measured: {why}."));
                } else {
                    sides.push(Side { name, software, software_name, setup });
                }
            }
        }
        sides
    }

    /// Starts its servers, and fills them with chats.
    ///
    /// # Errors
    /// If they cannot be started or filled.
    pub(crate) fn start(&self, options: &Product, common: &Common) -> Result<Box<dyn Running>> {
        // An answer also has a timer, and visits need connections too.
        allow_connections(options.answers.get().saturating_mul(2))?;
        match &self.software {
            Software::Peer(programs) => peer::start(programs, self.setup, options, common),
            Software::Starcite(binary) => {
                Ok(Box::new(Nodes::start(binary, self.setup, options, common)?))
            }
        }
    }

    pub(crate) fn explain(&self, failure: &Failure) -> String {
        format!("{}: {}", self.name, explain(failure))
    }

    /// What its figures include.
    pub(crate) fn describe(&self, Product { nodes, memory, .. }: &Product) -> String {
        let storage = match &self.software {
            Software::Starcite(_) => format!(
                "{nodes} node{} with {memory} of memory for events. Every token is synced and \
                 kept.",
                if *nodes == 1 { "" } else { "s" }
            ),
            Software::Peer(Programs { versions: [postgres, valkey], .. }) => format!(
                "{postgres} has a row for each finished message, and {valkey} keeps live tokens \
                 for a minute. Both sync every write, and have no replica."
            ),
        };
        let additions = match (&self.software, self.setup) {
            (Software::Starcite(_), Setup::Complete) => {
                "Every request has TLS and a JWT, browsers get gzip, and a packed archive in a \
                 directory gets every token."
            }
            (Software::Peer(Programs { node: Ok(node), .. }), Setup::Complete) => &format!(
                "An application server on Node.js {} gives browsers TLS, JWTs and gzip. Workers \
                 use the databases directly, without TLS. There is no archive.",
                node.version
            ),
            _ => "There is no TLS, access token, gzip or archive.",
        };
        format!("{storage} {additions}")
    }
}
