//! `weir kv import --encoding`.

use super::{assert_contains, import, rows};
use crate::harness::Weir;

fn import_as(weir: &Weir, encoding: &str, bytes: &[u8], status: i32) -> String {
    import(weir, &["t", "-", "--key", "id", "--encoding", encoding], bytes, status)
}

#[test]
fn text_is_converted_from_the_named_encoding() {
    let weir = Weir::start();
    // The second bytes of these two characters are a backslash and `|` in ASCII.
    import_as(&weir, "shift_jis", b"{\"id\":1,\"s\":\"\x95\x5c\"}\n", 0);
    import_as(&weir, "cp932", b"id|s\n2|\x83\x7c\n", 0);
    import_as(&weir, "latin1", b"{\"id\":3,\"s\":\"\xe9\x80\"}", 0);
    import_as(&weir, "windows-1251", b"id,s\n4,\xc4\xe0\n", 0);
    let utf_16: Vec<u8> = "id,s\n5,😀\n".encode_utf16().flat_map(u16::to_be_bytes).collect();
    import_as(&weir, "utf-16", &utf_16, 0);
    import_as(&weir, "latin1", "\u{feff}id,s\n6,é\n".as_bytes(), 0);
    assert_contains(
        &import_as(&weir, "latin1", "id,s\n7,é\n".as_bytes(), 0),
        "looks like UTF-8",
    );
    let expected = ["表", "ポ", "é€", "Да", "😀", "é", "Ã©"].into_iter().zip(1..);
    let expected = expected.map(|(text, id)| format!(r#"{{"_key":"{id}","id":{id},"s":"{text}"}}"#));
    assert_eq!(rows(&weir, "t"), expected.collect::<Vec<_>>());

    for bytes in [
        &b"{\"id\":1,\"s\":\"\xe9\"}"[..],
        b"{\"id\":1,\"s\":\"\x95\x5c\"}\n",
        b"id,s\n1,\xe9\n",
        &utf_16,
    ] {
        assert_contains(&import(&weir, &["t", "-", "--key", "id"], bytes, 1), "--encoding");
    }
    assert_contains(
        &import_as(&weir, "utf-8", b"id,s\n8,a\n9,\xe9\n", 1),
        "line 3: invalid UTF-8",
    );
    assert_contains(
        &import_as(&weir, "shift_jis", b"id,s\n8,\x95", 1),
        "line 2: invalid Shift_JIS",
    );
    assert_contains(&import_as(&weir, "utf-16", b"id,s\n8,ab\n", 1), "is not UTF-16");
    assert_contains(&import_as(&weir, "ebcdic", b"", 2), "unknown encoding");
    assert_eq!(rows(&weir, "t").len(), 7);
}
