//! `weir user`: manages the SCRAM users of a Weir or Apache Kafka cluster.

mod list;
mod password;

use clap::{Args, Subcommand};
use security::sasl::{Hash, ITERATIONS, Mechanism, USUAL_ITERATIONS};

use super::cluster_args::ClientArgs;
use super::confirm::confirm;
use super::error::{ToolError, bail, did_you_mean, explain};
use super::outcomes::{Outcome, Outcomes};
use client::admin::User;
use client::{ClientError, Cluster};
use password::PasswordArgs;

/// Arguments of `weir user`.
#[derive(Debug, Args)]
pub struct UserArgs {
    #[command(subcommand)]
    command: UserCommand,
}

#[derive(Debug, Subcommand)]
enum UserCommand {
    /// Create a user with a password
    Add(AddArgs),
    /// List users and their SASL mechanisms
    List(ClientArgs),
    /// Change a user's password
    Passwd(SetPasswordArgs),
    /// Delete users, and end their sessions and delegation tokens; their ACLs are kept
    Delete(DeleteArgs),
}

#[derive(Debug, Args)]
struct AddArgs {
    /// Succeed without changes if the user exists
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    set: SetPasswordArgs,
}

#[derive(Debug, Args)]
struct SetPasswordArgs {
    /// User name
    #[arg(value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    name: String,
    /// SCRAM iteration count, from 4096 to 16384 [default: 4096, or the current count]
    #[arg(long, value_name = "N", value_parser = parse_iterations)]
    iterations: Option<u32>,
    #[command(flatten)]
    password: PasswordArgs,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Args)]
struct DeleteArgs {
    /// User names
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) async fn run(args: &UserArgs) -> Result<(), ToolError> {
    match &args.command {
        UserCommand::Add(args) => add(&args.set, args.if_not_exists).await,
        UserCommand::List(args) => list::run(args).await,
        UserCommand::Passwd(args) => passwd(args).await,
        UserCommand::Delete(args) => delete(args).await,
    }
}

async fn add(args: &SetPasswordArgs, if_not_exists: bool) -> Result<(), ToolError> {
    let (cluster, name) = (args.client.connect().await?, &args.name);
    let mut outcomes = Outcomes::new("user", "added");
    if !cluster.users().await?.iter().any(|user| user.name == *name) {
        set_password(&cluster, args, &Hash::ALL.map(|hash| (hash, USUAL_ITERATIONS))).await?;
        outcomes.push(Outcome::done(name));
    } else if if_not_exists {
        outcomes.push(Outcome::skipped(name, "exists"));
    } else {
        bail!("user {name} already exists\n  change the password with `weir user passwd {name}`");
    }
    outcomes.show(&args.client.output)
}

async fn passwd(args: &SetPasswordArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let all = cluster.users().await?;
    let user = find_user(&all, &args.name).map_err(ToolError::Failed)?;
    set_password(&cluster, args, &user.credentials).await?;
    Outcome::done(&args.name).show("user", "changed", &args.client.output)
}

/// Sends one request per mechanism, because a request can change only one credential of a user.
async fn set_password(cluster: &Cluster, args: &SetPasswordArgs, credentials: &[(Hash, u32)]) -> Result<(), ToolError> {
    let password = args.password.read(&args.name)?;
    for (done, (hash, iterations)) in credentials.iter().enumerate() {
        let iterations = args.iterations.unwrap_or(*iterations);
        let result = cluster.set_password(&args.name, &password, *hash, iterations).await;
        result.map_err(|problem| ToolError::Failed(error_message(&problem, done, *hash)))?;
    }
    Ok(())
}

async fn delete(args: &DeleteArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let all = cluster.users().await?;
    confirm(args.yes, &format!("Delete {}?", args.names.join(", ")))?;
    let mut outcomes = Outcomes::new("user", "deleted");
    // Users who delete themselves lose their session with the credential that it uses, so that one goes last.
    let own = match args.client.cluster.settings()?.security.sasl().map(|it| it.mechanism()) {
        Some(name) if name == Mechanism::Scram(Hash::Sha512).name() => Hash::Sha512,
        _ => Hash::Sha256,
    };
    for name in &args.names {
        let deleted = async {
            let mut credentials = find_user(&all, name)?.credentials.clone();
            credentials.sort_by_key(|(hash, _)| *hash == own);
            for (done, (hash, _)) in credentials.iter().enumerate() {
                let result = cluster.delete_password(name, *hash).await;
                result.map_err(|problem| error_message(&problem, done, *hash))?;
            }
            Ok(Outcome::done(name))
        };
        outcomes.push(deleted.await.unwrap_or_else(|error| Outcome::failed(name, error)));
    }
    outcomes.show(&args.client.output)
}

fn find_user<'a>(all: &'a [User], name: &str) -> Result<&'a User, String> {
    all.iter().find(|user| user.name == name).ok_or_else(|| {
        let near = did_you_mean(name, all.iter().map(|user| user.name.as_str()));
        format!("user {name} does not exist{near}\n  list the users with `weir user list`")
    })
}

/// The error message if changing the `hash` credential fails after `done` others succeeded.
fn error_message(problem: &ClientError, done: usize, hash: Hash) -> String {
    let mechanism = Mechanism::Scram(hash).name();
    match done {
        0 => explain(problem),
        _ => format!(
            "{}\n  partially applied: the {mechanism} credential may be unchanged",
            explain(problem)
        ),
    }
}

fn parse_iterations(text: &str) -> Result<u32, String> {
    let allowed = text.parse().ok().filter(|count| ITERATIONS.contains(count));
    allowed.ok_or_else(|| format!("expected a number from {} to {}", ITERATIONS.start(), ITERATIONS.end()))
}
