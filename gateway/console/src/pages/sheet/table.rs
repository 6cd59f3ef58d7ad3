use std::ops::Range;

use esker_display::text::{self, Number, link};

use super::Listing;
use crate::draw::cluster::by_number;
use crate::pages::Pager;

const ROWS_MAX: usize = 100;

pub struct Table {
    /// The path of the list, for its filter. Empty: it has none.
    pub path: String,
    pub q: String,
    pub summary: String,
    pub id: String,
    /// Of this view, without the page number.
    pub url: String,
    pub columns: Vec<Column>,
    pub rows: Vec<Vec<Cell>>,
    pub pager: Pager,
}

pub struct Column {
    pub label: &'static str,
    /// The link that sorts by it.
    pub to: Option<String>,
    /// `ascending`, `descending` or empty.
    pub order: &'static str,
    pub is_number: bool,
}

#[derive(Default)]
pub struct Cell {
    pub text: String,
    pub to: Option<String>,
    /// The class of a badge; empty for plain text.
    pub badge: &'static str,
    /// A button: what it acts on, for screen readers.
    pub about: Option<String>,
    /// The value by which a figure is sorted.
    pub rank: Option<i128>,
    pub is_current: bool,
}

impl Table {
    /// One page of the rows that contain the filter's text, ignoring case. `one` names a row.
    pub fn list(
        path: &str,
        listing: &Listing,
        one: &str,
        columns: &[&'static str],
        rows: impl Iterator<Item = Vec<Cell>>,
    ) -> Self {
        let (part, mut all) = (listing.q.trim().to_lowercase(), 0_usize);
        let matches = |cell: &Cell| cell.about.is_none() && cell.text.to_lowercase().contains(&part);
        let found: Vec<_> = rows.inspect(|_| all += 1).filter(|row| row.iter().any(matches)).collect();
        let summary = match found.len() == all {
            true => text::count(all, one),
            false => format!("{} of {}", text::number(found.len()), text::count(all, one)),
        };
        Self { path: path.to_owned(), summary, ..Self::sorted(path, listing, one, columns, found) }
    }

    /// Sorts all rows, and keeps one page. `url` can have a query.
    pub fn sorted(url: &str, listing: &Listing, one: &str, columns: &[&'static str], rows: Vec<Vec<Cell>>) -> Self {
        let mut table = Self::plain(one, columns, rows);
        let url = format!("{url}{}q={}&sort=", if url.contains('?') { '&' } else { '?' }, link(&listing.q));
        let is_descending = listing.sort.starts_with('-');
        for (at, column) in table.columns.iter_mut().enumerate() {
            // The first click puts the largest figure at the top.
            let mut descends_next = column.is_number;
            if column.label == listing.sort.trim_start_matches('-') {
                table.rows.sort_by(|a, b| {
                    let order = a.get(at).map(Cell::key).cmp(&b.get(at).map(Cell::key));
                    if is_descending { order.reverse() } else { order }
                });
                (column.order, descends_next) =
                    (if is_descending { "descending" } else { "ascending" }, !is_descending);
            }
            let has_buttons = table.rows.iter().any(|row| row.get(at).is_some_and(|cell| cell.about.is_some()));
            let sign = if descends_next { "-" } else { "" };
            column.to = (!has_buttons).then(|| format!("{url}{sign}{}#{}", link(column.label), table.id));
        }
        let pager = Pager::new(listing.page, table.rows.len(), ROWS_MAX);
        table.rows = table.rows.into_iter().skip((pager.page - 1) * ROWS_MAX).take(ROWS_MAX).collect();
        Self { q: listing.q.clone(), url: url + &link(&listing.sort), pager, ..table }
    }

    pub fn plain(one: &str, columns: &[&'static str], rows: Vec<Vec<Cell>>) -> Self {
        let is_number =
            |at: usize| at > 0 && rows.iter().any(|row| row.get(at).is_some_and(|cell| cell.rank.is_some()));
        let columns = (0..)
            .zip(columns)
            .map(|(at, &label)| Column { label, to: None, order: "", is_number: is_number(at) })
            .collect();
        let (summary, pager) = (text::count(rows.len(), one), Pager::new(1, 1, 1));
        let id = format!("{}-table", one.replace(' ', "-"));
        Self { path: String::new(), q: String::new(), summary, id, url: String::new(), columns, rows, pager }
    }

    /// The rows whose figures must be requested: those of the page, or all if they are sorted.
    pub fn needed(listing: &Listing, rows: usize) -> Range<usize> {
        let first = (Pager::new(listing.page, rows, ROWS_MAX).page - 1) * ROWS_MAX;
        if listing.sort.is_empty() { first..rows.min(first + ROWS_MAX) } else { 0..rows }
    }
}

impl Cell {
    pub fn text(text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    /// `text` is shown, and `rank` is sorted.
    pub fn ranked(text: impl Into<String>, rank: impl Number) -> Self {
        Self { rank: Some(rank.value()), ..Self::text(text) }
    }

    /// None is a dash, and sorts below 0.
    pub fn figure<N: Number + Copy>(value: Option<N>, show: fn(N) -> String) -> Self {
        value.map_or_else(|| Self::ranked("", -1_i64), |value| Self::ranked(show(value), value))
    }

    pub fn number(value: impl Number + Copy) -> Self {
        Self::figure(Some(value), text::number)
    }

    fn key(&self) -> (Option<i128>, (&str, u64)) {
        // `orders` comes before `orders1`.
        let (word, number) = by_number(&self.text);
        (self.rank, (word, number.wrapping_add(1)))
    }

    pub fn link(text: impl Into<String>, to: String) -> Self {
        Self { to: Some(to), ..Self::text(text) }
    }

    pub fn badge(text: &str, badge: &'static str) -> Self {
        Self { badge, ..Self::text(text) }
    }

    pub fn button(text: &str, about: String, to: String) -> Self {
        Self { about: Some(about), ..Self::link(text, to) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorting_is_by_value_and_covers_all_pages() {
        let table = |sort: &str, page| {
            let row = |n: u64| vec![Cell::text(format!("t{n}")), Cell::figure((n != 7).then_some(n * 9), text::bytes)];
            let listing = Listing { sort: sort.to_owned(), page, ..Listing::default() };
            Table::sorted("/list?a=b", &listing, "topic", &["Name", "Size"], (0..250).map(row).collect())
        };
        for (sort, page, first) in
            [("-Size", 1, "t249"), ("-Size", 2, "t149"), ("Size", 1, "t7"), ("-Name", 1, "t249"), ("other", 9, "t200")]
        {
            assert_eq!(table(sort, page).rows[0][0].text, first, "{sort}");
        }
        let sorted = table("-Size", 2);
        assert_eq!(sorted.url, "/list?a=b&q=&sort=-Size");
        assert_eq!(sorted.columns[1].to.as_deref(), Some("/list?a=b&q=&sort=Size#topic-table"));
    }
}
