//! Compiles the `.proto` files with protox, so that no `protoc` is needed on any machine.

const FILES: [&str; 7] = [
    "kv.proto",
    "auth.proto",
    "rpc.proto",
    "lock.proto",
    "election.proto",
    "log.proto",
    "diagnosis.proto",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=proto");
    let descriptors = protox::compile(FILES, ["proto"])?;
    // BTreeMap and Bytes: the core is no_std, and iteration order must not leak.
    prost_build::Config::new().btree_map(["."]).bytes(["."]).compile_fds(descriptors)?;
    Ok(())
}
