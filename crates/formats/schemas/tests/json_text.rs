//! Tests the functions that look at JSON without a tree.

use highwater_schemas::json_text::{count_values, tokens, unescaped};

#[test]
fn json_within_a_string_counts_as_one_value() {
    assert_eq!(count_values(br#"["{\"a\":[1,2]}\\", 3]"#), 2);
}

#[test]
fn escapes_become_their_characters_and_other_backslashes_stay() {
    let text = br#"M\u00FCller \ud83e\udd80 a\/b \"c\" \\n C:\dir \ud83e \u12 \"#;
    assert_eq!(*unescaped(text), *r#"Müller 🦀 a/b "c" \n C:\dir \ud83e \u12 \"#.as_bytes());
}

#[test]
fn a_text_that_is_cut_anywhere_keeps_its_bytes() {
    let json = br#"{"a b\\":[1,-2e3,"\"]"],"c":null}"#;
    for end in 0..=json.len() {
        let joined: Vec<u8> = tokens(&json[..end]).flat_map(|(_, token)| token).copied().collect();
        assert_eq!(joined, json[..end]);
    }
}
