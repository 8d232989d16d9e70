//! Extracts code from Markdown.

/// Returns the info string and the text of each fenced block.
pub(crate) fn fenced_blocks(page: &str) -> impl Iterator<Item = (&str, &str)> {
    page.split("```").skip(1).step_by(2).filter_map(|block| block.split_once('\n'))
}

/// Returns the fenced blocks whose info string is exactly `language`.
pub(crate) fn code_blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    fenced_blocks(page).filter(|(info, _)| *info == language).map(|(_, text)| text).collect()
}
