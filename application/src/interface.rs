//! The numbers in the interface between a replica and a module. They never change.

/// The argument of the export `run`.
pub mod kind {
    /// Runs `deploy`.
    pub const DEPLOY: u32 = 0;
    /// Runs a call.
    pub const CALL: u32 = 1;
    /// Runs a query.
    pub const QUERY: u32 = 2;
    /// Checks the invariant.
    pub const CHECK: u32 = 3;
    /// Replies with the application's [`Forms`](crate::Forms).
    pub const FORMS: u32 = 4;
    /// An offset for the first three kinds. The run then only parses the input, and says why it is malformed.
    pub const EXPLAIN: u32 = 5;
    /// Runs `configure`.
    pub const CONFIGURE: u32 = 8;
    /// Runs `deploy`, and then says how the tables that it has reindexed would store some rows.
    pub const TABLES: u32 = 9;
}

/// The argument of the import `argument`.
pub mod argument {
    /// The setup, call or query.
    pub const INPUT: u32 = 0;
    /// The caller's organization.
    pub const ORGANIZATION: u32 = 1;
    /// The caller's key.
    pub const KEY: u32 = 2;
    /// The caller's prefix.
    pub const PREFIX: u32 = 3;
    /// The name under which the module is deployed.
    pub const NAME: u32 = 4;
}

/// The argument of the import `number`.
pub mod number {
    /// The block's height.
    pub const HEIGHT: u32 = 0;
    /// The block's time.
    pub const TIME: u32 = 1;
    /// The version that a deployment replaces.
    pub const PREVIOUS: u32 = 2;
    /// The caller's role: 0 for an admin, 1 for a writer.
    pub const ROLE: u32 = 3;
    /// The version as which the module is deployed.
    pub const VERSION: u32 = 4;
}

/// The first argument of the import `finish`.
pub mod status {
    /// The text is the reply.
    pub const REPLY: u32 = 0;
    /// The text is the reason of a refusal.
    pub const REFUSED: u32 = 1;
    /// The input is malformed. The ledger does not record the text.
    pub const MALFORMED: u32 = 2;
    /// The application panicked. The ledger does not record the text.
    pub const PANICKED: u32 = 3;
    /// `configure` has succeeded. A module that predates `configure` may mistake that kind of run for another, but never returns
    /// this status.
    pub const CONFIGURED: u32 = 4;
}
