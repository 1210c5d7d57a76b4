//! Models of a member's environment: the network, disks, clocks and the backend.

pub(crate) mod archive;
pub(crate) mod backend;
pub(crate) mod bucket;
pub(crate) mod clock;
pub(crate) mod data_directory;
pub(crate) mod disk;
pub(crate) mod network;
