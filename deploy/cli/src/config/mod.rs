//! A role's configuration: a TOML file, overridden by environment variables, then by `--set key=value`.

mod keys;
mod layers;
mod place;
mod show;
mod whence;

pub use layers::{Layers, load};
pub use place::read;
pub use show::show;
pub use whence::in_force;

/// A key that is accepted and does nothing, and why, in a few words.
pub type Idle = (&'static str, &'static str);

/// What every role's configuration struct offers.
pub trait RoleConfig: Default + serde::Serialize + serde::de::DeserializeOwned + schemars::JsonSchema {
    /// Keys that files may have and that nothing reads here. They are not shown, and whoever sets one is told.
    const IDLE: &'static [&'static [Idle]] = &[];

    /// Fills in defaults that follow from other keys.
    fn complete(&mut self) {}

    /// Checks what a type can't say; the message names the key.
    fn validate(&self) -> Result<(), String>;
}
