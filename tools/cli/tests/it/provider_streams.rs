//! Streams as models and gateways send them.
