//! Generates the message types from `kv.proto`, without `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=kv.proto");
    let descriptors = protox::compile(["kv.proto"], ["."])?;
    Ok(prost_build::Config::new().bytes(["."]).compile_fds(descriptors)?)
}
