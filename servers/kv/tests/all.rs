//! All tests of the server, in one program.

mod addresses;
mod backup;
mod bad_input;
mod clients;
mod commands;
mod disk;
mod group;
mod membership;
mod metrics;
mod past;
mod pipelines;
mod reads;
mod recorded;
mod removal;
mod scripts;
mod shutdown;
mod status;
mod stored;
mod stored_types;
mod storm;
mod subscribers;
mod support;
mod tls;
mod transactions;
mod types;
mod upgrade;
