use axum::extract::Path;
use axum::http::header;
use axum::response::{IntoResponse, Response};

use crate::trouble::Trouble;

const STYLE: &str = include_str!("../../assets/style.css");
const SCRIPT: &str = include_str!("../../assets/script.js");
const MESSAGES: &str = include_str!("../../assets/messages.js");
const ICON: &str = include_str!("../../assets/icon.svg");

pub async fn asset(Path(name): Path<String>) -> Result<Response, Trouble> {
    let (kind, text) = match name.as_str() {
        "style.css" => ("text/css; charset=utf-8", STYLE),
        "script.js" => ("text/javascript; charset=utf-8", SCRIPT),
        "messages.js" => ("text/javascript; charset=utf-8", MESSAGES),
        "icon.svg" => ("image/svg+xml", ICON),
        _ => return Err(Trouble::not_found("there is no such file")),
    };
    // A new version of the program is seen within minutes.
    Ok(([(header::CONTENT_TYPE, kind), (header::CACHE_CONTROL, "max-age=300")], text).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_browser_loads_is_small() {
        assert!(
            SCRIPT.lines().count().max(MESSAGES.lines().count()) < 200,
            "the pages work without it, so it is short"
        );
        assert!(STYLE.len() + SCRIPT.len() + MESSAGES.len() + ICON.len() < 50_000);
    }
}
