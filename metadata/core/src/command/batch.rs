//! The commands of one raft entry.

use super::{COMMAND_VERSION, COMMANDS_MAX, Command};
use crate::wire::{self, DecodeError};

crate::messages! {
    /// What one raft entry carries.
    pub struct CommandBatch {
        1 version: u32 = [uint32],
        /// Wall clock of the leader that took the commands, ms. Apply uses the larger of this and all before.
        2 wall_ms: i64 = [int64],
        3 commands: Vec<Command> = [message, repeated],
    }
}

impl CommandBatch {
    pub fn new(wall_ms: i64, commands: Vec<Command>) -> Self {
        Self { version: COMMAND_VERSION, wall_ms, commands }
    }

    pub fn encode(&self) -> Vec<u8> {
        wire::encode(self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let batch: Self = wire::decode(bytes)?;
        match batch {
            batch if batch.version > COMMAND_VERSION => Err(DecodeError::Newer("command batch")),
            batch if batch.version == 0 => Err(DecodeError::Invalid("command batch without a version")),
            batch if batch.commands.len() > COMMANDS_MAX => Err(DecodeError::Invalid("over 1,000 commands in a batch")),
            batch => Ok(batch),
        }
    }
}
