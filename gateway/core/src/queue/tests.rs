//! Single behaviours of the queue machine. `bench/sim/src/queues` runs it under fault injection.

mod desk;
mod filter;
mod formats;
mod subscriptions;
mod throughput;
mod timers;
