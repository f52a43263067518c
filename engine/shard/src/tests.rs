mod cluster;
mod disk;
mod readers;
mod redaction;
mod state;
mod wal;
mod watches;
mod world;
