mod bounds;
mod cited_pages;
mod dependencies;
mod drill;
mod features;
mod installation;
mod manifest;
mod monitoring;
mod nextest;
mod package;
mod performance;
mod release;
mod soak;
mod source;
mod tidy;
mod tier;

// It only enables features, so Cargo would call it unused.
use ::features as _;
