//! The command lines of the gateway and of the gRPC proxy.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use quorate_common::command_line::list_item;
use quorate_common::go::parse_duration;

use crate::discovery::DiscoveryFlags;
use crate::grpc::GrpcProxyFlags;

/// TCP proxy that forwards client connections to available members
#[derive(Parser, Debug)]
#[command(args_override_self = true)]
pub(crate) struct GatewayLine {
    #[command(subcommand)]
    pub command: Option<GatewayCommand>,
}

#[derive(Subcommand, Debug)]
pub(crate) enum GatewayCommand {
    /// Start the gateway
    Start(GatewayFlags),
}

/// gRPC proxy that caches reads and coalesces watches and lease renewals
#[derive(Parser, Debug)]
#[command(args_override_self = true)]
pub(crate) struct GrpcProxyLine {
    #[command(subcommand)]
    pub command: Option<GrpcProxyCommand>,
}

#[derive(Subcommand, Debug)]
pub(crate) enum GrpcProxyCommand {
    /// Start the gRPC proxy
    Start(Box<GrpcProxyFlags>),
}

#[derive(Args, Debug)]
#[command(args_override_self = true)]
pub(crate) struct GatewayFlags {
    /// Address to listen on for client connections
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:23790")]
    pub listen_addr: String,
    /// Comma-separated client endpoints of the cluster members
    #[arg(long, value_name = "ENDPOINTS", value_delimiter = ',', value_parser = list_item,
        default_value = "127.0.0.1:2379")]
    pub endpoints: Vec<String>,
    /// Delay before retrying a failed endpoint; 0 means five minutes
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_duration)]
    pub retry_delay: Duration,
    #[command(flatten)]
    pub discovery: DiscoveryFlags,
    /// CA bundle for verifying discovered endpoints
    #[arg(long, value_name = "FILE")]
    pub trusted_ca_file: Option<PathBuf>,
}
