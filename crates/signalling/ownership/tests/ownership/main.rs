//! The table of transitions against its manual page, and a model check of clusters that execute it.

mod cluster;
mod events;
mod model;
mod table;
