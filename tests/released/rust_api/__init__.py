"""Lists the public Rust API of a workspace from rustdoc's JSON output."""
