//! The pages that one lookup has loaded, as the [`SegmentIndex`](esker_metadata_core::index::SegmentIndex) reads them.

use std::collections::BTreeMap;
use std::sync::Arc;

use esker_metadata_core::RootPlace;
use esker_metadata_core::index::{Manifest, Node, PageSummary, Segment, Source, Visit};
use esker_types::PageKey;

use super::page::{LeafEntry, Page, PageRef, root_ref};
use super::{Need, Pages};

/// A lookup that fails with [`Need`] is repeated after [`LoadedPages::insert`].
#[derive(Clone, Debug, Default)]
pub struct LoadedPages(BTreeMap<PageKey, Arc<Page>>);

impl LoadedPages {
    /// Returns false if the page was loaded before. A lookup asks for a page again only if it is of the wrong kind for its
    /// place in the tree, so the manifest is corrupt.
    pub fn insert(&mut self, key: PageKey, page: Arc<Page>) -> bool {
        self.0.insert(key, page).is_none()
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// `children` have `height` levels of pages below them.
    fn walk_pages(
        &self,
        children: &[PageRef],
        height: u8,
        visit: &mut dyn FnMut(Node) -> Visit,
    ) -> Result<Visit, Need> {
        for child in children {
            let PageRef { last_n, base_offset, end_offset, bytes, max_ts, .. } = *child;
            let next = match visit(Node::Page(PageSummary { last_n, base_offset, end_offset, bytes, max_ts })) {
                Visit::Enter => match (self.0.get(&child.key).map(Arc::as_ref), height) {
                    (Some(Page::Leaf(leaf)), 0) => {
                        let stops = leaf.entries.iter().any(|entry| visit(Node::Segment(entry.into())) == Visit::Stop);
                        if stops { Visit::Stop } else { Visit::Skip }
                    }
                    (Some(Page::Inner(inner)), 1..) => self.walk_pages(&inner.children, height - 1, visit)?,
                    _ => return Err(Need(child.clone())),
                },
                other => other,
            };
            if next == Visit::Stop {
                return Ok(Visit::Stop);
            }
        }
        Ok(Visit::Skip)
    }
}

impl Pages for LoadedPages {
    fn page(&self, of: &PageRef) -> Option<Arc<Page>> {
        self.0.get(&of.key).cloned()
    }
}

impl Manifest for LoadedPages {
    type Miss = Need;

    fn walk(&self, root: &RootPlace, visit: &mut dyn FnMut(Node) -> Visit) -> Result<(), Need> {
        let Some(Page::Root(page)) = self.0.get(&root.key).map(Arc::as_ref) else { return Err(Need(root_ref(root))) };
        self.walk_pages(&page.children, page.height, visit).map(drop)
    }
}

impl From<&LeafEntry> for Segment {
    fn from(entry: &LeafEntry) -> Self {
        let LeafEntry { n, seg_epoch, base_offset, end_offset, bytes, first_ts, max_ts, closed, .. } = *entry;
        let source = Source::Manifest(entry.place.clone());
        Self { n, epoch: seg_epoch, base_offset, end_offset, bytes, first_ts, max_ts, closed, source }
    }
}
