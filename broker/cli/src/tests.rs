use std::path::PathBuf;

use clap::{CommandFactory, Parser};

use super::{Cli, Command, LogCommand, LogFormat, ServeArgs, host_name};
use weir_config::HostPort;

fn command(args: &[&str]) -> Command {
    Cli::try_parse_from(std::iter::once(&"weir").chain(args))
        .unwrap()
        .into_command()
}

fn serve(args: &[&str]) -> ServeArgs {
    match command(args) {
        Command::Serve(args) => *args,
        other => panic!("{other:?}"),
    }
}

fn address(text: &str) -> HostPort {
    text.parse().unwrap()
}

#[test]
fn clap_definition_is_valid() {
    Cli::command().debug_assert();
}

#[test]
fn default_command_is_serve() {
    for args in [&[][..], &["serve"]] {
        let config = serve(args).load("h").unwrap();
        assert_eq!(config.listeners.first().listen, address("127.0.0.1:9092"));
        assert_eq!(config.data_dir, PathBuf::from("data"));
    }
    assert_eq!(serve(&["--listen", "127.0.0.1:0"]).listen, Some(address("127.0.0.1:0")));
}

#[test]
fn defaults_file_has_lowest_precedence() {
    let write = |text: &str| {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        file
    };
    let defaults =
        write("log.dirs=/var/lib/weir\nlisteners=PLAINTEXT://:9092\nadvertised.listeners=PLAINTEXT://localhost:9092\n");
    let load = |text: &str| {
        let file = write(text);
        let paths = [&defaults, &file].map(|file| file.path().to_str().unwrap().to_owned());
        let args = ["serve", "--defaults", &paths[0], "--config", &paths[1]];
        serve(&args).load("h").unwrap()
    };
    let resolved = |text| {
        let config = load(text);
        let listener = config.listeners.first();
        assert_eq!(config.listeners.warnings, Vec::<String>::new(), "{text}");
        let dir = config.data_dir.display().to_string();
        (dir, listener.listen.to_string(), listener.advertised.to_string())
    };
    let expected =
        |dir: &str, listen: &str, advertised: &str| (dir.to_owned(), listen.to_owned(), advertised.to_owned());
    assert_eq!(
        resolved("num.partitions=3"),
        expected("/var/lib/weir", ":9092", "localhost:9092")
    );
    assert_eq!(resolved("log.dirs=/d"), expected("/d", ":9092", "localhost:9092"));
    assert_eq!(
        resolved("listeners=PLAINTEXT://:7"),
        expected("/var/lib/weir", ":7", "h:7")
    );
    assert_eq!(
        resolved("advertised.listeners=PLAINTEXT://a:5"),
        expected("/var/lib/weir", ":9092", "a:5")
    );
    let two = "listeners=A://:7,B://:8\nlistener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT";
    assert_eq!(resolved(two), expected("/var/lib/weir", ":7", "h:7"));
}

#[test]
fn flags_override_config_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text =
        "log.dirs=/from/file\nlisteners=PLAINTEXT://1.2.3.4:1\nnum.partitions=2\n default.replication.factor : 2\n";
    std::fs::write(file.path(), text).unwrap();
    let path = file.path().to_str().unwrap();
    let config = serve(&["serve", "--config", path]).load("h").unwrap();
    assert_eq!(
        (config.data_dir, config.topics.num_partitions),
        (PathBuf::from("/from/file"), 2)
    );
    let args = [
        "serve",
        "--config",
        path,
        "--data-dir",
        "/flag",
        "--listen",
        "[::]:7",
        "--advertise",
        "h:8",
    ];
    let more = [
        "--admin-listen",
        "0.0.0.0:0",
        "--set",
        "num.partitions=3",
        "--set",
        "log.dirs=/set",
        "--log",
        "debug",
    ];
    let args = serve(&[&args[..], &more, &["--log-format", "json"]].concat());
    assert_eq!((args.log.as_str(), args.log_format), ("debug", LogFormat::Json));
    let config = args.load("host").unwrap();
    assert_eq!(config.data_dir, PathBuf::from("/flag"));
    assert_eq!(config.topics.num_partitions, 3);
    assert_eq!(config.topics.default_replication_factor, 2);
    assert_eq!(config.listeners.first().listen, address("[::]:7"));
    assert_eq!(config.listeners.first().advertised, address("h:8"));
    assert_eq!(config.admin_listen, address("0.0.0.0:0"));
    let config = serve(&["--listen", "0.0.0.0:7"]).load("the.host").unwrap();
    assert_eq!(config.listeners.first().advertised, address("the.host:7"));
}

#[test]
fn invalid_settings_have_descriptive_errors() {
    let error_of = |args: &[&str]| serve(args).load("h").unwrap_err().to_string();
    assert_eq!(error_of(&["--set", "x"]), "--set: \"x\" is not key=value");
    assert_eq!(
        error_of(&["--set", "num.partition=1"]),
        "--set: unknown property num.partition; did you mean num.partitions?"
    );
    assert!(error_of(&["--config", "/no/such/file"]).starts_with("cannot read the configuration file /no/such/file: "));
    assert!(error_of(&["--data-dir", "a,b"]).contains("without a comma"));
    assert!(error_of(&["--advertise", "0.0.0.0:1"]).starts_with("--advertise: clients cannot connect to 0.0.0.0:1"));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "a=\\u1").unwrap();
    let path = file.path().to_str().unwrap();
    assert!(error_of(&["--config", path]).starts_with(&format!("{path}, line 1: \\u must be followed by")));
    std::fs::write(file.path(), vec![b'\n'; (1 << 20) + 1]).unwrap();
    assert!(error_of(&["--config", path]).contains("more than 1048576 bytes"));
    let wrong = Cli::try_parse_from(["weir", "serve", "--listen", "9092"])
        .unwrap_err()
        .to_string();
    assert!(wrong.contains("HOST:PORT"), "{wrong}");
}

#[test]
fn log_repair_requires_accept_loss() {
    let Command::Log(log) = command(&["log", "verify", "/d"]) else {
        panic!("not log")
    };
    assert!(matches!(log.command, LogCommand::Verify(args) if args.path.as_os_str() == "/d"));
    assert!(Cli::try_parse_from(["weir", "log", "repair", "/d"]).is_err());
    let Command::Log(log) = command(&["log", "repair", "--accept-loss", "/d/t-0"]) else {
        panic!("not log")
    };
    assert!(matches!(log.command, LogCommand::Repair(args) if args.accept_loss && args.path.as_os_str() == "/d/t-0"));
}

#[test]
fn version_flag_prints_package_version() {
    let version = Cli::try_parse_from(["weir", "--version"]).unwrap_err().to_string();
    assert_eq!(version.trim(), concat!("weir ", env!("CARGO_PKG_VERSION")));
    assert!(!host_name().is_empty());
}

/// `released.txt` uses every documented option of every command.
#[test]
fn command_lines_of_earlier_releases_still_parse() {
    for line in include_str!("released.txt").lines() {
        let words = line.split(' ').map(Into::into).collect();
        if let Err(problem) = Cli::read(words) {
            panic!("{line}: {problem}");
        }
    }
}

#[test]
fn client_options_require_client_command() {
    let error_of = |line: &str| {
        Cli::read(line.split(' ').map(Into::into).collect())
            .unwrap_err()
            .to_string()
    };
    assert!(error_of("weir -b h:1").contains("--bootstrap-server requires a client command"));
    assert!(error_of("weir --data-dir d -b h:1").contains("requires a client command"));
    assert!(error_of("weir --data-dir d topic list").contains("cannot be used with"));
}
