//! Tests of key parsing and key commands.

use std::time::Duration;

use storage::disk::encrypted::MasterKey;

use super::keys::{parse, run_key_command};

#[test]
fn parses_one_base64_or_hex_key_per_line() {
    let text = format!("# new\r\n{}=\r\n\n  {}\n", "A".repeat(43), "aB".repeat(32));
    let found: Vec<String> = parse(text.as_bytes())
        .unwrap()
        .iter()
        .map(MasterKey::fingerprint)
        .collect();
    assert_eq!(found, [0, 0xab].map(|byte| MasterKey::new(&[byte; 32]).fingerprint()));
    for wrong in ["a password", &"a".repeat(32), &"g".repeat(64), &"A".repeat(44)] {
        assert_eq!(parse(format!("{text}{wrong}").as_bytes()).unwrap_err(), 5, "{wrong}");
    }
    assert_eq!(parse(b"# none\n").unwrap_err(), 1);
}

#[test]
fn key_command_fails_on_error_exit_timeout_or_large_output() {
    let patient = Duration::from_secs(60);
    assert_eq!(*run_key_command("echo key", patient).unwrap(), b"key\n");
    for (command, limit, fragment) in [
        ("echo key; exit 3", patient, "exit status: 3"),
        ("exec yes", patient, "larger than 65536 bytes"),
        ("exec sleep 60", Duration::from_millis(20), "timed out after 20ms"),
        ("exec sleep 60 >&-", Duration::from_millis(20), "timed out after 20ms"),
    ] {
        let refused = run_key_command(command, limit).unwrap_err().to_string();
        assert!(refused.contains(fragment), "{command}: {refused}");
    }
}
