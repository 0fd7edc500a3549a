//! New ids for members. A member chooses its own, so that it can safely retry its join.

use highwater_types::Random;
use highwater_types::limits::MEMBER_ID_BYTES_MAX;

/// Returns a version 4 UUID.
pub fn new_member_id(random: &dyn Random) -> String {
    let mut bytes = [0; 16];
    random.fill(&mut bytes);
    uuid::Builder::from_random_bytes(bytes).into_uuid().to_string()
}

/// Returns the name of a client, a hyphen and a UUID. Truncates a long name.
pub fn new_member_id_for(client: &str, random: &dyn Random) -> String {
    let unique = new_member_id(random);
    let room = MEMBER_ID_BYTES_MAX - unique.len() - 1;
    format!("{}-{unique}", &client[..client.floor_char_boundary(room)])
}
