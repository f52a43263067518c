mod canonical;
mod cluster;
mod config;
mod doubling;
mod history;
mod intent;
mod json;
mod route;
