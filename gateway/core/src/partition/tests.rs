mod bookie;
mod chaos;
mod desk;
mod retention;
mod steps;
mod transactions;
mod world;
mod zones;
