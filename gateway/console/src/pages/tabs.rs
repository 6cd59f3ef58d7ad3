use esker_display::text::link;

pub struct Tab {
    pub label: &'static str,
    pub to: String,
    pub is_current: bool,
}

/// `current` is the end of the page's path.
pub fn of_topic(topic: &str, current: &str) -> Vec<Tab> {
    let pages = [
        ("Overview", ""),
        ("Messages", "/messages"),
        ("Consumers", "/consumers"),
        ("Produce", "/produce"),
        ("Deletions", "/deletions"),
        ("Settings", "/settings"),
    ];
    tabs(&format!("/topics/{}", link(topic)), &pages, current)
}

/// `page` is the end of the path.
pub fn subscription_url(topic: &str, name: &str, page: &str) -> String {
    format!("/subscription{page}?topic={}&name={}", link(topic), link(name))
}

pub fn of_subscription(topic: &str, name: &str, current: &str) -> Vec<Tab> {
    let pages = [("Overview", ""), ("Actions", "/actions")];
    pages
        .map(|(label, page)| Tab { label, to: subscription_url(topic, name, page), is_current: page == current })
        .into()
}

pub fn of_topics(current: &str) -> Vec<Tab> {
    tabs("", &[("Active", "/topics"), ("Deleted", "/deleted-topics")], current)
}

fn tabs(prefix: &str, pages: &[(&'static str, &str)], current: &str) -> Vec<Tab> {
    let tab = |&(label, path): &(&'static str, &str)| Tab {
        label,
        to: format!("{prefix}{path}"),
        is_current: path == current,
    };
    pages.iter().map(tab).collect()
}
