use esker_types::opcode::client as op;
use esker_wire::native::{Bill, GetBill, GetUsage, Usage, UsageBy};

use crate::admin::Admin;
use crate::call::Call;
use crate::error::Error;

impl Admin {
    /// Returns each topic's estimated monthly cost, by name. An older gateway responds with `UnknownOpcode`.
    pub async fn bill(&self) -> Result<Bill, Error> {
        let (mut request, mut rows) = (GetBill::default(), Vec::new());
        loop {
            let mut part: Bill = self.any(Call::new("bill", op::CALL_BILL, &request)).await?;
            request.after = part.rows.last().map(|row| row.topic.clone()).unwrap_or_default();
            rows.append(&mut part.rows);
            if !part.more || request.after.is_empty() {
                return Ok(Bill { rows, more: false, ..part });
            }
        }
    }

    /// Returns current throughput and topic sizes, by name. `internal` includes internal topics. An older gateway
    /// responds with `UnknownOpcode`.
    pub async fn usage(&self, by: UsageBy, internal: bool) -> Result<Usage, Error> {
        let mut request = GetUsage { by: by as i32, internal, after: None };
        let mut whole = Usage::default();
        loop {
            let part: Usage = self.any(Call::new("usage", op::CALL_USAGE, &request)).await?;
            request.after = part.rows.last().map(|row| row.name.clone());
            whole.rows.extend(part.rows);
            whole.silent = part.silent;
            if !part.more || request.after.is_none() {
                return Ok(whole);
            }
        }
    }
}
