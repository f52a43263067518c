mod cluster;
mod disk;
mod readers;
mod state;
mod wal;
mod watches;
mod world;
