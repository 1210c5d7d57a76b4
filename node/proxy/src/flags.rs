//! The command lines of the gateway and of the gRPC proxy.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgAction, Args, Parser, Subcommand};
use quorate_common::go::{parse_bool, parse_duration};

use crate::grpc::GrpcProxyFlags;

/// Forwards connections of clients to members that work
#[derive(Parser, Debug)]
#[command(args_override_self = true)]
pub struct GatewayLine {
    #[command(subcommand)]
    pub command: Option<GatewayCommand>,
}

#[derive(Subcommand, Debug)]
pub enum GatewayCommand {
    /// Start the gateway
    Start(GatewayFlags),
}

/// Answers clients as a member would, and asks the members as little as it can
#[derive(Parser, Debug)]
#[command(args_override_self = true)]
pub struct GrpcProxyLine {
    #[command(subcommand)]
    pub command: Option<GrpcProxyCommand>,
}

#[derive(Subcommand, Debug)]
pub enum GrpcProxyCommand {
    /// Start the gRPC proxy
    Start(Box<GrpcProxyFlags>),
}

#[derive(Args, Debug)]
#[command(args_override_self = true)]
pub struct GatewayFlags {
    /// Where to listen for clients
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:23790")]
    pub listen_addr: String,
    /// The members
    #[arg(long, value_name = "ENDPOINTS", value_delimiter = ',', action = ArgAction::Set,
        default_value = "127.0.0.1:2379")]
    pub endpoints: Vec<String>,
    /// Time until a failed endpoint is tried again; 0: five minutes
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_duration)]
    pub retry_delay: Duration,
    #[command(flatten)]
    pub discovery: DiscoveryFlags,
    /// Authorities of the certificates of discovered endpoints
    #[arg(long, value_name = "FILE")]
    pub trusted_ca_file: Option<PathBuf>,
}

/// Where endpoints are looked up instead.
#[derive(Args, Debug)]
pub struct DiscoveryFlags {
    /// A domain whose SRV records name the members
    #[arg(long, value_name = "DOMAIN", default_value = "", hide_default_value = true)]
    pub discovery_srv: String,
    /// A suffix of the service's name in these records
    #[arg(long, value_name = "SUFFIX", default_value = "", hide_default_value = true)]
    pub discovery_srv_name: String,
    /// The DNS server to ask, instead of that of the system
    #[arg(long, value_name = "ADDRESS", default_value = "", hide_default_value = true)]
    pub discovery_dns: String,
    /// Accept members without TLS, and any certificate
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    pub insecure_discovery: bool,
}
