//! The tests of the library and of the command, in one program: link-time optimization costs some seconds for each
//! program.

mod applications;
mod arguments;
mod browsing;
mod client;
mod command;
mod demo;
mod importing;
mod receipts;
mod sequencer;
mod terminals;
mod view;
