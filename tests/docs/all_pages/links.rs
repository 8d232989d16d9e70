//! Checks the relative links, anchors and repository paths in every Markdown file, and the pages that the crates name.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use pulldown_cmark::{BrokenLink, Event, Options, Parser, Tag, TagEnd};

use crate::harness::fixture::{find_files, page, repository, section};

const CRATES: [&str; 2] = ["idempotent-macros", "idempotent-runtime"];

/// Returns the anchors that GitHub derives from a page's headings.
fn anchors(page: &str) -> Vec<String> {
    let mut anchors = Vec::new();
    let mut heading = String::new();
    for event in Parser::new(page) {
        match event {
            Event::Start(Tag::Heading { .. }) => heading.clear(),
            Event::Text(text) | Event::Code(text) => heading.push_str(&text),
            Event::End(TagEnd::Heading(_)) => {
                heading.retain(|c| c.is_alphanumeric() || " -_".contains(c));
                anchors.push(heading.to_lowercase().replace(' ', "-"));
            }
            _ => {}
        }
    }
    anchors
}

fn resolves(file: &Path, link: &str) -> bool {
    if link.starts_with("https://") || link.starts_with("http://") {
        // The crates are not published, so their docs.rs pages do not exist.
        return !link.contains("docs.rs/idempotent-");
    }
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if path.is_empty() { file.to_owned() } else { file.parent().unwrap().join(path) };
    if anchor.is_empty() {
        return target.exists();
    }
    fs::read_to_string(target).is_ok_and(|page| anchors(&page).iter().any(|found| found == anchor))
}

/// The guide names repository files in code spans, because rustdoc cannot link to them.
fn is_missing_path(code: &str) -> bool {
    let is_path = ["docs/", "examples/", "tests/"].iter().any(|directory| code.starts_with(directory));
    is_path && !code.contains([' ', '*', '{']) && !repository().join(code).exists()
}

/// In a page that rustdoc includes, a code span in brackets links to an API item. `cargo doc` checks that it exists.
fn is_api_link(file: &Path, label: &str) -> bool {
    let is_in_rustdoc = CRATES.iter().any(|name| file.starts_with(repository().join(name).join("src")));
    is_in_rustdoc && label.starts_with('`') && label.ends_with('`')
}

fn broken_links(file: &Path) -> Vec<String> {
    let page = fs::read_to_string(file).unwrap();
    let undefined = |link: BrokenLink<'_>| {
        (!is_api_link(file, &link.reference)).then(|| (format!("[{}]", link.reference).into(), "".into()))
    };
    Parser::new_with_broken_link_callback(&page, Options::ENABLE_TABLES, Some(undefined))
        .filter_map(|event| match event {
            Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) if !resolves(file, &dest_url) => {
                Some(dest_url.to_string())
            }
            Event::Code(code) if is_missing_path(&code) => Some(code.to_string()),
            _ => None,
        })
        .collect()
}

/// Returns the links to other guide pages that `definitions`, the text of `links.txt`, does not send to the same page
/// and section in rustdoc.
fn links_that_differ_in_rustdoc(page: &str, definitions: &str) -> Vec<String> {
    let rustdoc = Parser::new(definitions);
    let mut differing = Vec::new();
    for event in Parser::new_ext(page, Options::ENABLE_TABLES) {
        let Event::Start(Tag::Link { dest_url, id, .. }) = event else { continue };
        if dest_url.starts_with('#') || dest_url.contains("://") {
            continue;
        }
        let expected = format!("crate::guide::{}", dest_url.replacen(".md", "", 1));
        if rustdoc.reference_definitions().get(&id).is_none_or(|definition| *definition.dest != expected) {
            differing.push(dest_url.to_string());
        }
    }
    differing
}

/// Returns the labels that the attribute's reference links to and `definitions`, the text of the macros' `links.txt`, does
/// not redirect to rustdoc's page, and then those that only `definitions` has. For an API item, any URL passes.
fn labels_that_differ_in_the_reference(reference: &str, definitions: &str) -> Vec<String> {
    let rustdoc = Parser::new(definitions);
    let rustdoc = rustdoc.reference_definitions();
    let mut unused: BTreeSet<_> = rustdoc.iter().map(|(label, _)| label).collect();
    let mut differing = Vec::new();
    for event in Parser::new_ext(reference, Options::ENABLE_TABLES) {
        let Event::Start(Tag::Link { dest_url, id, .. }) = event else { continue };
        if dest_url.starts_with('#') || dest_url.contains("://") {
            continue;
        }
        unused.remove(&*id);
        let expected = dest_url
            .strip_prefix("../../idempotent-runtime/src/guide/")
            .map(|page| format!("../idempotent_runtime/guide/{}", page.replacen(".md", "/index.html", 1)));
        if rustdoc.get(&id).is_none_or(|definition| expected.is_some_and(|url| *definition.dest != url)) {
            differing.push(id.to_string());
        }
    }
    differing.extend(unused.into_iter().map(str::to_owned));
    differing
}

#[test]
fn every_relative_link_resolves() {
    let files = find_files(repository(), "md");
    assert!(files.contains(&repository().join("README.md")));
    let mut broken = Vec::new();
    for file in files {
        broken.extend(broken_links(&file).iter().map(|link| format!("{}: {link}", file.display())));
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn missing_files_anchors_and_labels_are_found() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("page.md");
    let page = "# A `b`, c\n[ok](page.md#a-b-c) [x](gone.md) [x](#gone) [x][gone] `docs/gone.md` [`Outcome`]";
    fs::write(&file, page).unwrap();
    assert_eq!(broken_links(&file), ["gone.md", "#gone", "[gone]", "docs/gone.md", "[`Outcome`]"]);
}

#[test]
fn links_between_guide_pages_lead_to_the_same_section_in_rustdoc() {
    let guide = repository().join("idempotent-runtime/src/guide");
    let definitions = fs::read_to_string(guide.join("links.txt")).unwrap();
    let mut differing = Vec::new();
    for file in find_files(&guide, "md") {
        let links = links_that_differ_in_rustdoc(&fs::read_to_string(&file).unwrap(), &definitions);
        differing.extend(links.iter().map(|link| format!("{}: {link}", file.display())));
    }
    assert!(differing.is_empty(), "guide/links.txt has no matching definition for {differing:#?}");
}

#[test]
fn links_that_rustdoc_would_send_elsewhere_are_found() {
    let page = "[ok][a#b] [ok](#here) [x][a#c] [x][a#d] [x](a.md)\n\n[a#b]: a.md#b\n[a#c]: a.md#c\n[a#d]: a.md#d";
    let definitions = "[a#b]: crate::guide::a#b\n[a#c]: crate::guide::a";
    assert_eq!(links_that_differ_in_rustdoc(page, definitions), ["a.md#c", "a.md#d", "a.md"]);
}

/// rustdoc does not check these links, because they are URLs.
#[test]
fn links_of_the_attributes_reference_lead_to_the_same_section_in_rustdoc() {
    let read = |name| fs::read_to_string(repository().join("idempotent-macros/src").join(name)).unwrap();
    let differing = labels_that_differ_in_the_reference(&read("idempotent.md"), &read("links.txt"));
    assert!(differing.is_empty(), "idempotent.md and its links.txt disagree about {differing:#?}");
}

#[test]
fn missing_wrong_and_unused_redirects_of_the_reference_are_found() {
    let reference = "[a#b] [a#c] [a] [`A`] [`B`] [ok](#here)

[a#b]: ../../idempotent-runtime/src/guide/a.md#b
[a#c]: ../../idempotent-runtime/src/guide/a.md#c
[a]: ../../idempotent-runtime/src/guide/a.md
[`A`]: ../../idempotent-runtime/src/a.rs
[`B`]: ../../idempotent-runtime/src/b.rs";
    let definitions = "
[a#b]: ../idempotent_runtime/guide/a/index.html#b
[a#c]: ../idempotent_runtime/guide/old/index.html#c
[old]: ../idempotent_runtime/guide/old/index.html
[`A`]: ../idempotent_runtime/struct.A.html";
    assert_eq!(labels_that_differ_in_the_reference(reference, definitions), ["a#c", "a", "`B`", "old"]);
}

/// rustdoc checks neither the text of a message nor the anchor of a link.
#[test]
fn every_page_and_section_that_the_crates_name_exists() {
    let mut links = Vec::new();
    for file in CRATES.iter().flat_map(|name| find_files(&repository().join(name), "rs")) {
        for rest in fs::read_to_string(file).unwrap().split("guide::").skip(1) {
            let name = rest.split(['`', ')', '"']).next().unwrap();
            let (page, anchor) = name.split_once('#').unwrap_or((name, ""));
            links.push(format!("guide/{page}.md#{anchor}"));
        }
    }
    for page in ["changing", "runbook", "tenants"] {
        assert!(links.contains(&format!("guide/{page}.md#")), "no message names {page}");
    }
    links.retain(|link| !resolves(&repository().join("idempotent-runtime/src/guide.rs"), link));
    assert!(links.is_empty(), "{links:#?}");
}

#[test]
fn sections_link_to_the_steps_that_their_readers_need() {
    let reference = include_str!("../../../idempotent-macros/src/idempotent.md");
    let (changing, runbook, tenants) = (page("changing"), page("runbook"), page("tenants"));
    for (page, heading, anchor) in [
        (reference, "Misuse", "#correct-a-wrong-key"),
        (&changing, "Edits", "#stop-and-convert"),
        (&changing, "Edits", "#split-or-merge-handlers"),
        (&changing, "Stop and convert", "#repair-messages"),
        (&page("keys"), "Name the consumer", "#correct-a-wrong-key"),
        (&page("ordering"), "Newest wins", "#split-or-merge-handlers"),
        (&tenants, "Separate the tenants of a deployed handler", "#stop-and-convert"),
        (&tenants, "Separate the tenants of a deployed handler", "#correct-a-wrong-key"),
        (&runbook, "Duplicates rise", "#correct-a-wrong-key"),
        (&runbook, "Rerun a message", "#pass-a-key-to-the-other-service"),
    ] {
        assert!(section(page, heading).contains(anchor), "{heading}: {anchor}");
    }
}
