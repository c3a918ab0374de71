//! Makes the messages of `kv.proto`, without `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=kv.proto");
    let described = protox::compile(["kv.proto"], ["."])?;
    Ok(prost_build::Config::new().bytes(["."]).compile_fds(described)?)
}
