"""The Rust API check, on a small workspace: moves pass and breaking changes fail."""

import subprocess
import tempfile
import unittest
from pathlib import Path

from rust_api import entries, rustdoc

SOURCE = """
#[derive(Clone)]
pub struct Row { pub key: String, pub size: u32 }
pub struct Options { pub sync: bool }
pub struct Handle(std::sync::Arc<u8>);
pub enum Error { Full, Closed(u8) }
pub enum Mode { Fast }
pub trait Store { fn get(&self, key: &str) -> Option<Row>; }
impl Row {
    pub fn merge(&self, other: Self) -> Result<Row, Error> { Ok(other) }
    pub fn clear(&mut self) {}
}
impl From<Row> for String { fn from(row: Row) -> String { row.key } }
pub fn open<T: Clone>(_: T) {}
pub const MOST_ROWS: usize = 1;
"""

# The text to replace, its replacement, and the start of the entry that must be reported.
BREAKS = [
    ("pub fn clear", "fn clear", "Row::clear: fn"),
    ("merge(&self", "merge(&mut self", "Row::merge: fn"),
    ("size: u32", "size: u64", "Row::size: field u32"),
    ("pub key", "key", "Row::key: field"),
    ("#[derive(Clone)]", "", "Row: impl std::clone::Clone"),
    ("impl From", "// impl From", "Row: impl std::convert::From"),
    ("sync::Arc", "rc::Rc", "Handle: impl std::marker::Send"),
    ("Full, ", "", "Error::Full:"),
    ("Fast", "Fast, Safe", "Mode: exhaustive"),
    ("sync: bool", "sync: bool, pub more: u8", "Options: exhaustive"),
    ("Store {", "Store { fn put(&self);", "Store: requires"),
    ("T: Clone", "T: Copy", "open: fn"),
    ("MOST_ROWS", "MAX_ROWS", "MOST_ROWS: constant"),
]


def document(front, back="", features="text = []"):
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder).resolve()
        (root / "Cargo.toml").write_text('[workspace]\nresolver = "3"\nmembers = ["front", "back"]')
        extra = f'[dependencies]\nengine = {{ path = "../back", package = "back" }}\n[features]\n{features}'
        for name, source, manifest in (("front", front, extra), ("back", back, "publish = false")):
            (root / name / "src").mkdir(parents=True)
            (root / name / "src/lib.rs").write_text(source)
            (root / name / "Cargo.toml").write_text(
                f'[package]\nname = "{name}"\nversion = "0.1.0"\nedition = "2024"\n{manifest}'
            )
        command = ["cargo", "build", "--offline", "--quiet", "--target-dir=target", "--message-format=json"]
        (root / "build.json").write_bytes(subprocess.check_output(command, cwd=root))
        return rustdoc.document(root, root / "build.json", root / "doc")


class RustApi(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.recorded = entries.record(document(f"pub mod table {{ {SOURCE} }}"))["front"]

    def missing(self, crates):
        return self.recorded - entries.current(crates, self.recorded)

    def test_a_module_may_become_a_crate(self):
        self.assertEqual(self.missing(document("pub use engine as table;", SOURCE)), set())

    def test_items_may_move_and_be_renamed_behind_reexports(self):
        moved = SOURCE.replace("other: Self", "other: Row").replace("other", "second")
        moved = moved.replace("Row", "Record").replace("MOST_", "MAX_").replace("<T: Clone>(_: T)", "<T>(_: T) where T: Clone")
        front = """
            pub use engine::Record;
            pub mod table {
                pub use engine::*;
                #[doc(hidden)]
                pub use engine::{Record as Row, MAX_ROWS as MOST_ROWS};
                pub fn added() {}
            }
        """
        self.assertEqual(self.missing(document(front, f"mod private {{ {moved} }} pub use private::*;")), set())

    def test_breaking_changes_are_named_even_after_a_move(self):
        source = SOURCE
        for old, new, _ in BREAKS:
            source = source.replace(old, new)
        missing = self.missing(document("pub use engine::table;", f"pub mod table {{ {source} }}", features=""))
        self.assertIn("front: feature text", missing)
        for _, _, expected in BREAKS:
            with self.subTest(expected):
                self.assertTrue(any(entry.startswith(f"front::table::{expected}") for entry in missing), missing)
