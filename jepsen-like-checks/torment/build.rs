//! Generates the client side of the API from its `.proto` files, without `protoc` on the machine.
//!
//! Only these files are shared with the server. The messages and clients are generated separately,
//! so that a bug in the server's encoding is not repeated here.

const PROTO: &str = "../../core/proto";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed={PROTO}");
    let files = protox::compile(["rpc.proto", "lock.proto"], [PROTO])?;
    tonic_prost_build::configure().build_server(false).compile_fds(files)?;
    Ok(())
}
