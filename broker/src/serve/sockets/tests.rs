use std::net::TcpStream;

use super::*;

async fn listen(address: &str) -> Sockets {
    bind(&address.parse().unwrap(), "--listen", &SocketOptions::default())
        .await
        .unwrap()
}

fn has_ipv6() -> bool {
    std::net::TcpListener::bind("[::1]:0").is_ok()
}

#[tokio::test]
async fn wildcard_and_localhost_bind_ipv4_and_ipv6_on_one_port() {
    for (address, first) in [
        (":0", "0.0.0.0"),
        ("0.0.0.0:0", "0.0.0.0"),
        ("[::]:0", "[::]"),
        ("localhost:0", "127.0.0.1"),
    ] {
        let sockets = listen(address).await;
        let port = sockets.address.port();
        TcpStream::connect(("127.0.0.1", port)).unwrap();
        if has_ipv6() {
            assert_eq!(sockets.address.to_string(), format!("{first}:{port}"));
            TcpStream::connect(("::1", port)).unwrap();
        }
    }
}

#[tokio::test]
async fn explicit_address_binds_one_socket_and_reports_conflicts() {
    let sockets = listen("127.0.0.1:0").await;
    assert_eq!(sockets.listeners.len(), 1);
    let port = sockets.address.port();
    let taken = bind(
        &HostPort {
            host: "127.0.0.1".into(),
            port,
        },
        "--listen",
        &SocketOptions::default(),
    )
    .await;
    let said = taken.unwrap_err().to_string();
    assert!(
        said.contains("stop the process that uses it, or choose another with --listen"),
        "{said}"
    );
    if has_ipv6() {
        // The wildcard address conflicts with the bound one.
        bind(
            &HostPort {
                host: String::new(),
                port,
            },
            "--listen",
            &SocketOptions::default(),
        )
        .await
        .unwrap_err();
    }
}

#[test]
fn skips_non_local_address() {
    let here = "127.0.0.1:0".parse().unwrap();
    // An address reserved for documentation, which no machine has.
    let elsewhere = "192.0.2.1:0".parse().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()
        .unwrap();
    let _in_runtime = runtime.enter();
    let listen = |addresses: &[SocketAddr]| SocketOptions::default().listen_on(addresses);
    assert_eq!(listen(&[elsewhere, here]).unwrap().listeners.len(), 1);
    assert_eq!(
        listen(&[elsewhere]).unwrap_err().kind(),
        io::ErrorKind::AddrNotAvailable
    );
}
