//! Fuzz target for the positions that readers keep: the cursor of `Read`, and the token of `Poll`.

use highwater_readers::poll::is_token;
use highwater_readers::read::is_cursor;

/// Parses the input as both.
pub fn reader_position(input: &[u8]) {
    parses(&String::from_utf8_lossy(input));
}

/// Returns a cursor in the format of version 0.3, and a token.
pub fn position_seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "CiQwMDAwMDAwMC0wMDAwLTAwMDAtMDAwMC0wMDAwMDAwMDAwMDEQARoCAQAiAgUH",
        "CAESAWcaAW04AVIpCgF0EiQwMDAwMDAwMC0wMDAwLTAwMDAtMDAwMC0wMDAwMDAwMDAwMDFaCBABGAIgAigJ",
    ];
    seeds.into_iter().inspect(|seed| assert!(parses(seed), "{seed}")).map(Vec::from).collect()
}

fn parses(text: &str) -> bool {
    is_cursor(text) || is_token(text, "g")
}
