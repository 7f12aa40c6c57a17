//! The HTTP and HTTPS check: status code, redirects and page content.

use super::describe_error;
use super::pattern::ResponsePattern;
use anyhow::{Result, bail};
use hearth_agents::http::{self, Request, Response, split_port};
use hearth_director::balance::{HttpCheck, split_url};
use std::net::SocketAddr;
use tokio::net::TcpStream;

/// Bytes of a page that are held in memory while searching for a pattern.
const SEARCH_WINDOW: usize = 8 << 20;
/// Bytes of a page that must arrive when no pattern is configured.
const MAX_UNSEARCHED_BYTES: usize = 64 << 10;

/// The request that a redirect leads to, and its port on the same real server.
pub(super) type Redirect = (HttpCheck, u16);

/// Requests the page on an open connection. A redirect counts as success unless a pattern is configured; in that case it
/// is returned for the caller to follow.
pub(super) async fn fetch_page(stream: TcpStream, page: &HttpCheck, to: SocketAddr) -> Result<Option<Redirect>> {
    let host = page.host.clone().unwrap_or_else(|| default_host(page, to));
    let request = Request { tls: page.over_tls, is_head: page.is_head, host: &host, target: &page.path };
    let response = http::send(stream, request).await.map_err(describe_error)?;

    let status = response.status;
    let is_redirect = page.statuses.is_empty() && status.is_redirection();
    let is_accepted = match &page.statuses[..] {
        [] => status.is_success() || (page.pattern.is_none() && is_redirect),
        accepted => accepted.contains(&status.as_u16()),
    };
    if is_accepted {
        return check_body(response, page.pattern.as_deref()).await.map(|()| None);
    }

    let location = response.location.as_deref();
    if let Some(redirect) =
        location.filter(|_| is_redirect).and_then(|location| resolve_redirect(page, location, to.port()))
    {
        return Ok(Some(redirect));
    }
    let location = location.map(|location| format!(" to {location}")).unwrap_or_default();
    bail!("HTTP status {}{location}", status.as_u16())
}

fn default_host(page: &HttpCheck, to: SocketAddr) -> String {
    match split_url(&page.path) {
        Some((_, host, _)) => host.to_owned(),
        None if to.port() == default_port(page.over_tls) && to.is_ipv4() => to.ip().to_string(),
        None => to.to_string(),
    }
}

fn default_port(over_tls: bool) -> u16 {
    if over_tls { 443 } else { 80 }
}

async fn check_body(mut response: Response, pattern: Option<&str>) -> Result<()> {
    let Some(pattern) = pattern else {
        // Reading the body detects a server that hangs after its headers, and avoids resetting the connection.
        let mut length = 0;
        while length < MAX_UNSEARCHED_BYTES
            && let Ok(Some(chunk)) = response.next_chunk().await
        {
            length += chunk.len();
        }
        return Ok(());
    };
    let compiled = ResponsePattern::new(pattern)?;
    match response.search_body(SEARCH_WINDOW, move |excerpt| compiled.matches_excerpt(excerpt)).await {
        true => Ok(()),
        false => Err(ResponsePattern::mismatch_message(pattern)),
    }
}

/// Resolves a `Location` header. The next request goes to the same real server, whichever host the header names.
fn resolve_redirect(page: &HttpCheck, location: &str, port: u16) -> Option<Redirect> {
    let location = location.split('#').next().unwrap_or_default();
    let proxied = split_url(&page.path);
    let scheme = proxied.map_or(if page.over_tls { "https" } else { "http" }, |(scheme, ..)| scheme);
    let location = if location.starts_with("//") { format!("{scheme}:{location}") } else { location.to_owned() };

    let Some((scheme, host, path)) = split_url(&location) else {
        let path = match proxied {
            Some((scheme, host, base)) => format!("{scheme}://{host}{}", resolve_path(base, &location)),
            None => resolve_path(&page.path, &location),
        };
        return Some((HttpCheck { path, ..page.clone() }, port));
    };
    if proxied.is_some() {
        return Some((HttpCheck { path: location.clone(), ..page.clone() }, port));
    }

    let over_tls = scheme.eq_ignore_ascii_case("https");
    if !over_tls && !scheme.eq_ignore_ascii_case("http") {
        return None;
    }
    // With NAT the server's port may differ from the default port that its URLs imply.
    let implied = if over_tls == page.over_tls { port } else { default_port(over_tls) };
    let next = HttpCheck { over_tls, path: resolve_path("/", path), host: Some(host.to_owned()), ..page.clone() };
    Some((next, split_port(host).1.unwrap_or(implied)))
}

/// Resolves a relative reference against the path `base` (RFC 3986, section 5.2).
fn resolve_path(base: &str, reference: &str) -> String {
    let base = base.split('?').next().unwrap_or_default();
    let (path, query) = reference.split_at(reference.find('?').unwrap_or(reference.len()));
    let merged = match path {
        "" => base.to_owned(),
        _ if path.starts_with('/') => path.to_owned(),
        _ => format!("{}/{path}", base.rsplit_once('/').map_or("", |(directory, _)| directory)),
    };

    let mut segments = Vec::new();
    for segment in merged.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }

    if merged.ends_with("/.") || merged.ends_with("/..") {
        segments.push("");
    }
    format!("/{}{query}", segments.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a site whose start page redirects elsewhere loses all its real servers.
    #[test]
    fn redirect_locations_are_resolved_against_the_current_page() {
        let proxied = "http://origin.example/a/b";
        for (path, location, wanted) in [
            ("/shop/", "/login?a=b", "http 8080 /login?a=b"),
            ("/shop/", "index.php", "http 8080 /shop/index.php"),
            ("/shop/", "http://www.example.org", "http 8080 / www.example.org"),
            ("/shop/", "https://www.example.org/a", "https 443 /a www.example.org"),
            ("/shop/", "HTTP://www.example.org:81/a", "http 81 /a www.example.org:81"),
            ("/shop/", "/login?next=http://www.example.org/", "http 8080 /login?next=http://www.example.org/"),
            ("/shop/", "//www.example.org?a#top", "http 8080 /?a www.example.org"),
            ("/shop/en/a?from=/x/", "../de/./b", "http 8080 /shop/de/b"),
            ("/shop/en/a", "..", "http 8080 /shop/"),
            ("/shop/a?old", "?new", "http 8080 /shop/a?new"),
            (proxied, "c", "http 8080 http://origin.example/a/c"),
            (proxied, "http://other.example:81/", "http 8080 http://other.example:81/"),
        ] {
            let page = HttpCheck { path: path.into(), ..HttpCheck::default() };
            let (next, port) = resolve_redirect(&page, location, 8080).expect("a redirect");
            let scheme = if next.over_tls { "https" } else { "http" };
            assert_eq!(format!("{scheme} {port} {} {}", next.path, next.host.unwrap_or_default()).trim_end(), wanted);
        }
    }
}
