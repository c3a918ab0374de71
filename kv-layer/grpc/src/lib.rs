//! The tables' requests in gRPC.
