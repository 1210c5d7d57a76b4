//! The keyspace: individual rules, random histories compared with models, and backend rows.

mod alarms;
mod cache;
mod features;
mod history;
mod leases;
mod many_keys;
mod members;
mod model;
mod replaced;
mod retained;
mod rows;
mod rules;
mod streaming;
mod txn;
mod users;
mod v2;
mod versions;
mod work;
