//! `weir profile`: named connection settings.

mod store;

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use serde::Serialize;

use super::cluster_args::parse_address;
use super::command_config::CommandConfig;
use super::error::{ToolError, bail, failed};
use super::output::{Cell, OutputArgs, Page, Report, Table};
pub(super) use store::{Profile, Profiles};
use weir_config::HostPort;

/// Arguments of `weir profile`.
#[derive(Debug, Args)]
pub struct ProfileArgs {
    #[command(subcommand)]
    command: ProfileCommand,
}

#[derive(Debug, Subcommand)]
enum ProfileCommand {
    /// Add a profile for a cluster
    Add(AddArgs),
    /// List profiles
    List(ListArgs),
    /// Set the default profile
    Use(UseArgs),
    /// Remove a profile
    Remove(RemoveArgs),
}

#[derive(Debug, Args)]
struct AddArgs {
    /// Profile name
    #[arg(value_name = "NAME")]
    name: String,
    /// Bootstrap brokers of the cluster; one is enough
    #[arg(long, short = 'b', required = true, value_delimiter = ',', value_name = "HOST:PORT", value_parser = parse_address)]
    bootstrap_server: Vec<HostPort>,
    /// Timeout for each operation
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=86400))]
    timeout: Option<u64>,
    /// Kafka client properties file for TLS and SASL; the profile stores only its path
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Replace an existing profile of the same name
    #[arg(long)]
    replace: bool,
}

#[derive(Debug, Args)]
struct ListArgs {
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("which").required(true).args(["name", "none"])))]
struct UseArgs {
    /// Profile name
    #[arg(value_name = "NAME")]
    name: Option<String>,
    /// Clear the default profile, and use 127.0.0.1:9092 again
    #[arg(long)]
    none: bool,
}

#[derive(Debug, Args)]
struct RemoveArgs {
    /// Profile name
    #[arg(value_name = "NAME")]
    name: String,
}

#[derive(Debug, Serialize)]
struct ProfileEntry {
    name: String,
    bootstrap_server: Vec<String>,
    timeout: Option<u64>,
    current: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    command_config: Option<PathBuf>,
}

impl Report for Vec<ProfileEntry> {
    fn draw(&self, page: &mut Page) {
        Table::of(self)
            .column("profile", |it| Cell::strong(&it.name))
            .column("brokers", |it| Cell::plain(it.bootstrap_server.join(",")))
            .column(">timeout", |it| Cell::or_dash(it.timeout))
            .column("state", |it| match it.current {
                true => Cell::good("in use"),
                false => Cell::plain(""),
            })
            .draw(page);
    }
}

pub(super) fn run(args: &ProfileArgs) -> Result<(), ToolError> {
    let mut all = Profiles::read()?;
    match &args.command {
        ProfileCommand::Add(args) => add(&mut all, args)?,
        ProfileCommand::List(args) => return list(all, &args.output),
        ProfileCommand::Use(args) => {
            if let Some(name) = &args.name {
                all.get(name)?;
            }
            all.current = args.name.clone();
        }
        ProfileCommand::Remove(args) => {
            all.get(&args.name)?;
            all.profiles.remove(&args.name);
            all.current.take_if(|name| *name == args.name);
        }
    }
    all.write()
}

fn add(all: &mut Profiles, args: &AddArgs) -> Result<(), ToolError> {
    if args.name.is_empty() {
        return Err(ToolError::usage("the profile name must not be empty"));
    }
    if all.profiles.contains_key(&args.name) && !args.replace {
        bail!(
            "profile {} already exists\n  choose another name, or add --replace",
            args.name
        );
    }
    let absolute_path = |file: &PathBuf| {
        CommandConfig::read(file)?;
        std::path::absolute(file).map_err(|problem| failed!("{}: {problem}", file.display()))
    };
    let profile = Profile {
        bootstrap_server: args.bootstrap_server.iter().map(HostPort::to_string).collect(),
        timeout: args.timeout,
        command_config: args.command_config.as_ref().map(absolute_path).transpose()?,
    };
    all.profiles.insert(args.name.clone(), profile);
    Ok(())
}

fn list(all: Profiles, output: &OutputArgs) -> Result<(), ToolError> {
    let Profiles { current, profiles } = all;
    let listed = profiles.into_iter().map(|(name, profile)| ProfileEntry {
        current: current.as_ref() == Some(&name),
        name,
        bootstrap_server: profile.bootstrap_server,
        timeout: profile.timeout,
        command_config: profile.command_config,
    });
    let listed: Vec<_> = listed.collect();
    let if_empty = "no profiles; create one with `weir profile add NAME --bootstrap-server HOST:PORT`";
    output.show_list(&listed, if_empty)
}
