//! Topics that gain partitions or are deleted while being consumed.

use std::io::{BufRead, BufReader};
use std::process::{Child, ChildStdout, Stdio};

use crate::harness::{Weir, weir_with};

/// Starts a consumer and waits for its first line of output.
fn start_consumer(weir: &Weir, more: &[&str]) -> (Child, BufReader<ChildStdout>) {
    let mut command = weir_with(weir, &[&["consume", "t"], more].concat());
    let mut process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut output = BufReader::new(process.stdout.take().unwrap());
    assert_eq!(next_line(&mut output), "first\n");
    (process, output)
}

fn next_line(output: &mut impl BufRead) -> String {
    let mut line = String::new();
    output.read_line(&mut line).unwrap();
    line
}

#[test]
fn added_partitions_are_consumed_from_the_beginning() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t"], "");
    weir.ok(&["produce", "t"], "first\n");
    let mut readers = [&[][..], &["--group", "g"]].map(|more| start_consumer(&weir, more));
    weir.ok(&["topic", "add-partitions", "t", "--add", "1"], "");
    // Produce before the consumers discover the new partition.
    weir.ok(&["produce", "t", "-p", "1"], "second\n");
    for (_, output) in &mut readers {
        assert_eq!(next_line(output), "second\n");
    }
    for (mut process, output) in readers {
        drop(output);
        // The consumer exits because its stdout is closed.
        process.wait().unwrap();
    }
}

#[test]
fn consumer_reports_deleted_topic() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t"], "");
    weir.ok(&["produce", "t"], "first\n");
    let (process, _output) = start_consumer(&weir, &[]);
    weir.ok(&["topic", "delete", "t", "--yes"], "");
    let ended = process.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert!(!ended.status.success() && said.contains("was just deleted"), "{said}");
}

#[test]
fn committed_offsets_override_offset_flag() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t", "-p", "2"], "");
    weir.ok(&["produce", "t", "-p", "0"], "a\nb\n");
    let read = ["consume", "t", "--group", "g", "-e"];
    weir.ok(&read, "");
    weir.ok(&["produce", "t", "-p", "1"], "c\n");
    // Partition 1 has no such offset.
    assert_eq!(weir.ok(&[&read[..], &["--offset", "2"]].concat(), ""), "c\n");
}
