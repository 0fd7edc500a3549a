//! Formats lists of names for messages.

/// Joins at most `names_max` names with commas and counts the rest: `a, b and 3 more`. `total` can exceed the
/// length of `names` if only some of the names are known.
pub fn name_list(names: &[String], total: usize, names_max: usize) -> String {
    let shown = &names[..names.len().min(names_max)];
    match total.saturating_sub(shown.len()) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::name_list;

    #[test]
    fn long_lists_are_cut_and_the_rest_is_counted() {
        let names = ["a", "b", "c"].map(str::to_owned);
        assert_eq!(name_list(&names, 3, 3), "a, b, c");
        assert_eq!(name_list(&names, 3, 2), "a, b and 1 more");
        assert_eq!(name_list(&names, 9, 5), "a, b, c and 6 more");
    }
}
