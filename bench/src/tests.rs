mod address;
mod client;
mod cpu;
mod fake_server;
mod follow;
mod library;
mod live;
mod load;
mod model_output;
mod options;
mod pace;
mod patience;
mod plot;
mod product;
mod redis;
mod relay;
mod report;
mod request;
mod server;
mod smoke;
mod survey;
mod workload;

// It only enables features, so Cargo would call it unused.
use features as _;
