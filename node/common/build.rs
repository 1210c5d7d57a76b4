//! Generates the gRPC services. They use the core's message types, so no conversion is needed.

use std::path::PathBuf;

use tonic_prost_build::{Builder, FileDescriptorSet};

const PROTO: &str = "../../core/proto";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed={PROTO}");
    let clients = protox::compile(["rpc.proto"], [PROTO])?;
    // Clients keep tonic's codec, so that tests check ours against it.
    builder_with_core_types().build_server(false).compile_fds(clients)?;
    let services = protox::compile(["rpc.proto", "lock.proto", "election.proto"], [PROTO])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    println!("cargo::rerun-if-changed=proto");
    let health = protox::compile(["health.proto"], ["proto"])?;
    let usage = protox::compile(["usage.proto"], ["proto"])?;
    std::fs::write(out.join("methods.rs"), list_methods(&[&services, &health, &usage]))?;
    let server = out.join("server");
    std::fs::create_dir_all(&server)?;
    builder_with_core_types()
        .out_dir(server)
        .build_client(false)
        .codec_path("crate::grpc::codec::Codec")
        // Methods without an implementation return `Unimplemented`.
        .generate_default_stubs(true)
        .compile_fds(services)?;
    tonic_prost_build::configure().build_client(false).compile_fds(health)?;
    tonic_prost_build::configure().compile_fds(usage)?;
    Ok(())
}

/// Generates the method table for metrics, which `src/grpc/methods.rs` includes.
fn list_methods(services: &[&FileDescriptorSet]) -> String {
    let mut lines = Vec::new();
    for file in services.iter().flat_map(|files| &files.file) {
        for service in &file.service {
            let full = format!("{}.{}", file.package(), service.name());
            lines.extend(service.method.iter().map(|method| {
                let name = method.name();
                let kind = match (method.client_streaming(), method.server_streaming()) {
                    (false, false) => "unary",
                    (false, true) => "server_stream",
                    (true, false) => "client_stream",
                    (true, true) => "bidi_stream",
                };
                format!(
                    "Method {{ path: \"/{full}/{name}\", service: \"{full}\", name: \"{name}\", \
                     kind: \"{kind}\" }},\n"
                )
            }));
        }
    }
    format!(
        "/// All methods.\npub static METHODS: [Method; {}] = [\n{}];\n",
        lines.len(),
        lines.concat()
    )
}

fn builder_with_core_types() -> Builder {
    tonic_prost_build::configure()
        .extern_path(".etcdserverpb", "::quorate_core::api::etcdserverpb")
        .extern_path(".v3lockpb", "::quorate_core::api::v3lockpb")
        .extern_path(".v3electionpb", "::quorate_core::api::v3electionpb")
        .extern_path(".mvccpb", "::quorate_core::api::mvccpb")
        .extern_path(".authpb", "::quorate_core::api::authpb")
        .bytes(".")
}
