//! Generates the JSON gateway's schema tables from the gRPC descriptors, so new fields and methods
//! are picked up automatically. The types are in `src/schema.rs`.

use std::error::Error;
use std::path::Path;
use std::{env, fs};

use protox::prost_reflect::{DescriptorPool, FieldDescriptor, Kind};

const PROTO: &str = "../../core/proto";

/// Writes `schema.rs` to the build's output directory.
pub(crate) fn generate() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={PROTO}");
    let services = protox::compile(["rpc.proto", "lock.proto", "election.proto"], [PROTO])?;
    let pool = DescriptorPool::from_file_descriptor_set(services)?;
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("schema.rs"), tables(&pool))?)
}

/// Generates the `MESSAGES` and `METHODS` tables. Messages are referenced by index.
fn tables(pool: &DescriptorPool) -> String {
    let names: Vec<String> =
        pool.all_messages().map(|message| message.full_name().to_owned()).collect();
    let index_of = |name: &str| {
        names.iter().position(|other| other == name).expect("the message is in the descriptor pool")
    };
    let messages = pool.all_messages().map(|message| {
        assert!(message.fields().len() <= 64, "the JSON gateway has a bit for each field");
        let fields = message.fields().map(|field| field_entry(&field, index_of));
        format!("Message {{ fields: &[{}] }},\n", fields.collect::<String>())
    });
    let methods = pool.services().flat_map(|service| service.methods().collect::<Vec<_>>());
    let methods = methods.map(|method| {
        format!(
            "Method {{ path: \"/{}/{}\", request: &MESSAGES[{}], response: &MESSAGES[{}], \
             takes_stream: {}, is_stream: {} }},\n",
            method.parent_service().full_name(),
            method.name(),
            index_of(method.input().full_name()),
            index_of(method.output().full_name()),
            method.is_client_streaming(),
            method.is_server_streaming(),
        )
    });
    let methods: Vec<String> = methods.collect();
    format!(
        "static MESSAGES: [Message; {}] = [\n{}];\nstatic METHODS: [Method; {}] = [\n{}];\n",
        names.len(),
        messages.collect::<String>(),
        methods.len(),
        methods.concat(),
    )
}

fn field_entry(field: &FieldDescriptor, index_of: impl Fn(&str) -> usize) -> String {
    let kind = match field.kind() {
        Kind::Message(message) => format!("Message({})", index_of(message.full_name())),
        Kind::Enum(values) => {
            let values =
                values.values().map(|value| format!("({:?}, {})", value.name(), value.number()));
            format!("Enum(&[{}])", values.collect::<Vec<_>>().join(", "))
        }
        Kind::Bool => "Bool".to_owned(),
        Kind::Int32 => "Int32".to_owned(),
        Kind::Int64 => "Int64".to_owned(),
        Kind::Uint32 => "Uint32".to_owned(),
        Kind::Uint64 => "Uint64".to_owned(),
        Kind::String => "String".to_owned(),
        Kind::Bytes => "Bytes".to_owned(),
        other => panic!("{}: the JSON gateway does not know {other:?} yet", field.full_name()),
    };
    assert!(!field.is_map(), "{}: the JSON gateway does not know maps yet", field.full_name());
    let oneof = field.containing_oneof().map(|oneof| oneof.full_name().to_owned());
    format!(
        "Field {{ number: {}, name: {:?}, json_name: {:?}, kind: Kind::{kind}, is_list: {}, \
         choice: {oneof:?} }}, ",
        field.number(),
        field.name(),
        field.json_name(),
        field.is_list(),
    )
}
