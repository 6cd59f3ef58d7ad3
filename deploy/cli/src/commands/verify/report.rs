//! Prints each check's outcome as it becomes known.

use anyhow::{Result, ensure};
use serde_json::json;

/// The outcome of a check that did not fail.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    Passed(String),
    /// The deployment works, but is not fit for production.
    Warning(String),
    Skipped(String),
}

pub struct Report {
    json: bool,
    checks: usize,
    failed: usize,
}

impl Report {
    pub fn new(json: bool) -> Self {
        Self { json, checks: 0, failed: 0 }
    }

    pub fn add(&mut self, check: &str, subject: &str, outcome: Result<Outcome>) {
        self.checks += 1;
        self.failed += usize::from(outcome.is_err());
        let (status, detail) = match outcome {
            Ok(Outcome::Passed(detail)) => ("ok", detail),
            Ok(Outcome::Warning(detail)) => ("warning", detail),
            Ok(Outcome::Skipped(detail)) => ("skipped", detail),
            Err(error) => ("failed", esker_runtime::errors::told_once(&error)),
        };
        match self.json {
            true => println!("{}", json!({ "status": status, "check": check, "subject": subject, "detail": detail })),
            false => println!("{status:8} {check:16} {subject:12} {detail}"),
        }
    }

    pub fn finish(self) -> Result<()> {
        ensure!(self.failed == 0, "{} of {} checks failed", self.failed, self.checks);
        Ok(())
    }
}
