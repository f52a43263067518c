mod canonical;
mod cluster;
mod config;
mod creation;
mod doubling;
mod history;
mod intent;
mod json;
