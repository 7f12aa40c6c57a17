//! Limits the size of the product.

use crate::source::{assert_no_violations, read, rust_files};

/// The most code lines of each directory in `crates`. Raise a number in a commit that changes nothing else, and give the reason.
const CEILINGS: [(&str, usize); 4] = [("settings", 23_000), ("core", 57_600), ("system", 38_700), ("programs", 23_100)];
/// The most lines by which a ceiling may exceed the code, so that deleted lines do not make room for growth.
const MAX_HEADROOM: usize = 300;

/// Counts the lines before the file's test module that are neither blank nor comments.
fn count_code_lines(source: &str) -> usize {
    let is_inline = |(at, marker): &(usize, &str)| {
        source[at + marker.len()..].lines().next().is_some_and(|rest| rest.ends_with('{'))
    };
    let end = source.match_indices("\n#[cfg(test)]\nmod ").find(is_inline).map_or(source.len(), |(at, _)| at);
    source[..end].lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("//")).count()
}

fn is_product(path: &str) -> bool {
    !path.ends_with("tests.rs") && ["/tests/", "/examples/", "/lab/"].iter().all(|part| !path.contains(part))
}

/// Harm: the product grows with every change, and nobody decides that it should.
#[test]
fn the_product_stays_below_its_ceilings() {
    let files = rust_files();
    let violation = |(directory, ceiling): (&str, usize)| {
        let paths = files.iter().filter(|path| path.starts_with(&format!("crates/{directory}/")) && is_product(path));
        let lines: usize = paths.map(|path| count_code_lines(&read(path))).sum();
        let remedy = match ceiling.checked_sub(lines) {
            None => "delete code, or raise the ceiling in a commit of its own",
            Some(headroom) if headroom > MAX_HEADROOM => "lower the ceiling",
            Some(_) => return None,
        };
        Some(format!("crates/{directory} has {lines} code lines, and tests/lint/ceiling.rs allows {ceiling}: {remedy}"))
    };
    assert_no_violations(CEILINGS.into_iter().filter_map(violation).collect());
}

#[test]
fn comments_blank_lines_and_test_modules_do_not_count() {
    let source = "//! Text.\n\n#[cfg(test)]\nmod table;\nfn f() {\n    // Text.\n}\n\n#[cfg(test)]\nmod tests {\n    fn g() {}\n}\n";
    assert_eq!(count_code_lines(source), 4);
}
