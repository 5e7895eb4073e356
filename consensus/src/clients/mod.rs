//! The protocol between clients and replicas, and the rules by which a client accepts a reply.
//!
//! | module        | what it has                                                                |
//! |---------------|----------------------------------------------------------------------------|
//! | [`frames`]    | the bytes that the two sides exchange                                      |
//! | [`server`]    | the replica's side: reads, pages and browsing                              |
//! | [`client`]    | the client's side: sessions, readers and watches                           |
//! | [`receipt`]   | the file that proves a result offline                                      |
//! | [`account`]   | a request and its result, whole, as every view shows them                  |
//! | [`lock`]      | locks as a recipe of calls, with fencing tokens that are checked offline   |
//! | [`sealing`]   | how clients encrypt values, and how owners choose who can read them        |
//! | [`events`]    | the events of an application, as one stream without gaps                   |
//! | [`json_fields`] | the fields of a caller's JSON, as they were written                      |
//! | [`json_outline`] | walks such JSON to any depth in linear time                             |
//! | [`json_comparison`] | whether JSON from outside is the value that it has to be         |
//! | [`call_json`] | calls and their results as JSON                                            |

pub mod account;
pub mod call_json;
pub mod client;
pub mod events;
pub mod frames;
pub mod json_comparison;
pub mod json_fields;
pub mod json_outline;
pub mod lock;
pub mod receipt;
pub mod sealing;
pub mod server;
