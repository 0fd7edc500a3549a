//! How many cases the long tests run: all of them, or one of each kind with `HIGHWATER_DEPTH=quick`.

/// Returns whether one case of each kind is enough. The gate asks for that, unless it has `--full`.
pub fn is_quick() -> bool {
    match std::env::var("HIGHWATER_DEPTH").as_deref() {
        Ok("quick") => true,
        Ok("full") | Err(_) => false,
        Ok(other) => panic!("HIGHWATER_DEPTH is `quick` or `full`, not {other:?}"),
    }
}
