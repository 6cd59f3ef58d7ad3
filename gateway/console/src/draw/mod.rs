//! Geometry of drawings. Their colours and patterns are the stylesheet's, their words the templates'.

pub mod chart;
pub mod cluster;
pub mod segments;
