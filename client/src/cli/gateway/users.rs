//! The users of this machine that may connect to a port without TLS.

use clap::Args;
use conclave_etcd::{Options, Server};
use conclave_system::users;

use crate::cli::output::Failure;

/// The option `--allow-user`.
#[derive(Debug, Args)]
pub(super) struct Users {
    /// Without TLS, also serves this user at the port, beside the gateway's own and root: a name, an id, or `any`; may be repeated
    #[arg(long, value_name = "USER", value_parser = user, conflicts_with = "cert_file")]
    allow_user: Vec<User>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum User {
    Id(u32),
    Any,
}

impl Users {
    /// Puts the users into the options, unless this server could not tell them from others.
    pub(super) fn admit(&self, server: &Server, options: &mut Options) -> Result<(), Failure> {
        for user in &self.allow_user {
            match user {
                User::Id(id) => options.allowed_users.push(*id),
                User::Any => options.allows_any_user = true,
            }
        }
        if options.allows_any_user {
            return Ok(());
        }
        server.check_users_are_named().map_err(|error| {
            Failure::invalid(format!(
                "this system does not say which user connects to a port ({error}); use --socket or TLS, or let every user of the \
                 machine act with the gateway's key, with --allow-user any"
            ))
        })
    }
}

fn user(text: &str) -> Result<User, &'static str> {
    if text == "any" {
        return Ok(User::Any);
    }
    let id = text.parse().ok().or_else(|| users::named(text));
    id.map(User::Id).ok_or("expected the name or id of a user of this machine, or `any`")
}
