//! Topics that change while they are read.

use std::io::{BufRead, BufReader};
use std::process::{Child, ChildStdout, Stdio};

use crate::starter::{Weir, weir_with};

/// A consumer that has written its first line, and its output.
fn following(weir: &Weir, more: &[&str]) -> (Child, BufReader<ChildStdout>) {
    let mut command = weir_with(weir, &[&["consume", "t"], more].concat());
    let mut process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut output = BufReader::new(process.stdout.take().unwrap());
    assert_eq!(next(&mut output), "first\n");
    (process, output)
}

fn next(output: &mut impl BufRead) -> String {
    let mut line = String::new();
    output.read_line(&mut line).unwrap();
    line
}

#[test]
fn partitions_that_are_added_are_read_from_their_beginning() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t"], "");
    weir.ok(&["produce", "t"], "first\n");
    let mut readers = [&[][..], &["--group", "g"]].map(|more| following(&weir, more));
    weir.ok(&["topic", "add-partitions", "t", "--add", "1"], "");
    // Before anybody has seen the new one.
    weir.ok(&["produce", "t", "-p", "1"], "second\n");
    for (_, output) in &mut readers {
        assert_eq!(next(output), "second\n");
    }
    for (mut process, output) in readers {
        drop(output);
        // Its output is closed: it ends by itself.
        process.wait().unwrap();
    }
}

#[test]
fn who_reads_a_topic_that_is_deleted_is_told() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t"], "");
    weir.ok(&["produce", "t"], "first\n");
    let (process, _output) = following(&weir, &[]);
    weir.ok(&["topic", "delete", "t", "--yes"], "");
    let ended = process.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert!(!ended.status.success() && said.contains("was just deleted"), "{said}");
}

#[test]
fn where_a_group_has_committed_nobody_asks_for_the_offset_to_begin_at() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t", "-p", "2"], "");
    weir.ok(&["produce", "t", "-p", "0"], "a\nb\n");
    let read = ["consume", "t", "--group", "g", "-e"];
    weir.ok(&read, "");
    weir.ok(&["produce", "t", "-p", "1"], "c\n");
    // Partition 1 has no such offset.
    assert_eq!(weir.ok(&[&read[..], &["--offset", "2"]].concat(), ""), "c\n");
}
