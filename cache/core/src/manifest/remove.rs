//! Removes pages that are missing or corrupt from a manifest, so that lookups and later edits no longer need them.

use std::ops::Range;

use esker_types::Offset;

use super::edit::Draft;
use super::page::{Buried, BuriedPage, Inner, Page, PageRef};
use super::{Need, Pages};

/// What an edit removes before it appends. Removed pages get no grave, because the same edit can list their objects again; the
/// sweep deletes what stays unreferenced.
#[derive(Clone, Debug)]
pub enum Remove {
    /// The root page is unreadable: the next version starts empty.
    Root,
    /// All pages that lie within these offsets. They are not read.
    Pages(Range<Offset>),
}

impl<P: Pages> Draft<'_, P> {
    /// `children` without the pages within `range`. `height`: the levels below them.
    pub(super) fn without(
        &mut self,
        children: &[PageRef],
        height: u8,
        range: &Range<Offset>,
    ) -> Result<Vec<PageRef>, Need> {
        let mut kept = Vec::with_capacity(children.len());
        for child in children.iter().filter(|child| child.base_offset < range.start || range.end < child.end_offset) {
            let overlaps = child.base_offset < range.end && range.start < child.end_offset;
            let page = (overlaps && height > 0).then(|| self.page(child)).transpose()?;
            let Some(Page::Inner(inner)) = page.as_deref() else {
                kept.push(child.clone());
                continue;
            };
            let children = self.without(&inner.children, height - 1, range)?;
            self.bury(Buried::Page(BuriedPage { key: child.key }));
            kept.push(self.write(Page::Inner(Inner { height: inner.height, children })));
        }
        Ok(kept)
    }
}
