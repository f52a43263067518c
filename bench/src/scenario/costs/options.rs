//! The scenario's command line.

use std::fmt;
use std::num::NonZeroU8;
use std::str::FromStr;

use clap::{Args, value_parser};

#[derive(Debug, Clone, Args)]
pub(crate) struct Costs {
    /// The clusters, each as its nodes and the cores of a node. Each core takes 128 MiB of disk.
    #[arg(long, value_name = "NODESxCORES", value_delimiter = ',')]
    #[arg(default_value = "1x1,1x4,1x16,3x1,3x4,3x16,9x1")]
    pub(super) sizes: Vec<Size>,
    /// How long each operation is repeated, and how long the idle cost is measured.
    #[arg(long, default_value = "1", value_parser = crate::options::seconds)]
    pub(super) seconds: f64,
    /// The users who take turns. Each has five chats.
    #[arg(long, default_value = "18", value_parser = value_parser!(u16).range(1..=1_000))]
    pub(super) users: u16,
    /// Further chats, which only the list of all chats shows.
    #[arg(long, default_value = "1000", value_name = "N")]
    pub(super) other_chats: u32,
    /// Count user-space instructions instead of CPU time. Runs the servers under Valgrind, with
    /// plain IO.
    #[arg(long)]
    pub(super) instructions: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Size {
    pub(super) nodes: u8,
    pub(super) cores: u8,
}

impl Costs {
    /// Keeps only the first cluster.
    pub(super) fn for_smoke(&self) -> Costs {
        let sizes = self.sizes[..1].to_vec();
        Costs { sizes, seconds: 0.1, users: 8, other_chats: 70, instructions: self.instructions }
    }
}

impl FromStr for Size {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Size, Self::Err> {
        let number = |text: &str| text.parse().ok().map(NonZeroU8::get);
        let size = |(nodes, cores)| Some(Size { nodes: number(nodes)?, cores: number(cores)? });
        text.split_once('x')
            .and_then(size)
            .ok_or("it must be nodes and cores from 1 to 255, such as 3x16")
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}x{}", self.nodes, self.cores)
    }
}
