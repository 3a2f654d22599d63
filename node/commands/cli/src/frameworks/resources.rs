//! `shoal reserve`, `shoal unreserve` and `shoal volumes`: manage the reservations on agents.
//!
//! They call a master's Mesos operator API, which applies each change atomically.

use serde_json::{Value, json};
use shoal_api::Resources;
use shoal_client::client::{Client, speaker};
use shoal_host::failure::{ErrorCode, Exit, Failure};
use shoal_http::query::encode;
use shoal_mesos::resources::to_json;
use shoal_v1::agents::{self, AgentList, AgentVolume};
use shoal_v1::tokens::{self, TokenInfo};

use crate::frameworks::flags::{
    CreateVolumeFlags, DestroyVolumeFlags, ReserveFlags, VolumesCommand,
};
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, optional, printable, table, text_at};
use crate::{response, storage::named_volumes};

/// `shoal reserve`.
///
/// # Errors
/// The API refuses.
pub fn reserve(client: &Client, form: OutputForm, flags: &ReserveFlags) -> Result<(), Failure> {
    let agent = Agent::named(client, &flags.agent)?;
    let mut resources = read(&flags.resources)?;
    for resource in &mut resources {
        let mut reservation = json!({ "type": "DYNAMIC", "role": flags.role });
        // The master requires the reservation to name the authenticated principal.
        if let Some(principal) = flags.principal.as_deref().or(speaker()) {
            reservation["principal"] = json!(principal);
        }
        resource["reservations"] = json!([reservation]);
    }
    let changed = agent.change(client, "RESERVE_RESOURCES", "resources", &resources);
    changed.map_err(
        |failure| match failure.code == ErrorCode::InsufficientResources {
            // The API's message starts with a list of all the agent's resources.
            true => Failure {
                error: format!(
                    "agent {} does not have enough free resources: {}",
                    agent.name, flags.resources
                ),
                ..failure
            },
            false => failure,
        },
    )?;
    let document = json!({ "agent": agent.id, "resources": resources });
    let line = format!(
        "reserved {} for {} on {}\n",
        flags.resources, flags.role, agent.name
    );
    confirm(form, &document, &line)
}

/// `shoal unreserve`.
///
/// The API refuses, or the agent has no such reservation.
pub fn unreserve(client: &Client, form: OutputForm, flags: &ReserveFlags) -> Result<(), Failure> {
    let agent = Agent::named(client, &flags.agent)?;
    let mut resources = read(&flags.resources)?;
    let reserved = agent.reserved(client)?;
    for resource in &mut resources {
        let alike = |own: &&Value| {
            let top = own["reservations"].as_array().and_then(|all| all.last());
            let top = top.unwrap_or(&Value::Null);
            own["name"] == resource["name"]
                && own["disk"]["persistence"].is_null()
                && own["scalar"]["value"].as_f64() >= resource["scalar"]["value"].as_f64()
                && top["type"] == "DYNAMIC"
                && top["role"] == *flags.role
                && (flags.principal.is_none() || top["principal"] == json!(flags.principal))
        };
        let Some(own) = reserved.iter().find(alike) else {
            return Err(Failure::new(
                Exit::NotFound,
                format!(
                    "agent {} does not have {} dynamically reserved for {}, excluding volumes",
                    agent.name,
                    text_at(resource, "/name"),
                    flags.role
                ),
                "destroy a volume before you unreserve its disk; `shoal volumes` lists them",
            ));
        };
        for field in ["reservations", "disk"] {
            if !own[field].is_null() {
                resource[field] = own[field].clone();
            }
        }
    }
    agent.change(client, "UNRESERVE_RESOURCES", "resources", &resources)?;
    let document = json!({ "agent": agent.id, "resources": resources });
    let line = format!(
        "freed {} of {} on {}\n",
        flags.resources, flags.role, agent.name
    );
    confirm(form, &document, &line)
}

/// `shoal volumes`.
///
/// # Errors
/// The API refuses.
pub fn volumes(
    client: &Client,
    form: OutputForm,
    command: Option<&VolumesCommand>,
) -> Result<(), Failure> {
    match command {
        None | Some(VolumesCommand::List) => list(client, form),
        Some(VolumesCommand::Create(flags)) => create(client, form, flags),
        Some(VolumesCommand::Data(command)) => crate::storage::volumes::run(client, form, command),
        Some(VolumesCommand::Destroy(flags)) => destroy(client, form, flags),
        Some(VolumesCommand::Remove { volume, review }) => {
            named_volumes::remove(client, form, volume, review)
        }
    }
}

/// Whether the client's token is limited to a prefix.
fn has_prefix(client: &Client) -> bool {
    let own = client
        .get(tokens::SELF_PATH)
        .and_then(response::parse::<TokenInfo>);
    own.is_ok_and(|it| it.prefix.is_some())
}

fn list(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let all = named_volumes::fetch(client)?;
    let (named, kept) = (all.named_volumes, all.kept_volumes);
    let (document, sized) = match client.get(&format!("{}?volumes=true", agents::PATH)) {
        // A token with a prefix cannot list agents.
        Err(failure) if failure.code == ErrorCode::Forbidden && has_prefix(client) => {
            (json!({ "volumes": [] }), None)
        }
        answer => {
            answer.and_then(|it| response::read(&it).map(|list: AgentList| (it, list.volumes)))?
        }
    };
    let column = |heading, cell| ColumnOf::<AgentVolume> { heading, cell };
    let columns = [
        column("VOLUME", |row| row.volume.clone()),
        column("AGENT", |row| row.agent.clone()),
        column("STATUS", |row| row.agent_status.clone()),
        column("ROLE", |row| optional(row.role.as_ref())),
        column("MIB", |row| format!("{:?}", row.size_mib)),
        column("PATH", |row| row.path.clone()),
        column("SHARED", |row| row.shared.to_string()),
    ];
    let mut document = json!({ "volumes": document["volumes"] });
    if !named.is_empty() {
        document["named_volumes"] = json!(named);
    }
    if !kept.is_empty() {
        document["kept_volumes"] = json!(kept);
    }
    let sized = sized.unwrap_or_default();
    let mut tables =
        Vec::from_iter((!sized.is_empty() || named.is_empty()).then(|| table(&sized, &columns)));
    tables.extend((!named.is_empty()).then(|| table(&named, &named_volumes::COLUMNS)));
    tables.extend((!kept.is_empty()).then(|| table(&kept, &named_volumes::KEPT_COLUMNS)));
    confirm(form, &document, &tables.join("\n"))
}

fn create(client: &Client, form: OutputForm, flags: &CreateVolumeFlags) -> Result<(), Failure> {
    let agent = Agent::named(client, &flags.agent)?;
    let fits = |own: &&Value| {
        own["name"] == "disk"
            && own["disk"]["persistence"].is_null()
            && role_of(own) == flags.role
            && own["scalar"]["value"].as_f64() >= Some(flags.size)
    };
    let Some(mut volume) = agent.reserved(client)?.iter().find(fits).cloned() else {
        return Err(Failure::new(
            Exit::NotFound,
            format!(
                "agent {} has no single disk with {} MiB reserved for {}",
                agent.name, flags.size, flags.role
            ),
            "run `shoal reserve --role ROLE AGENT disk:MIB` first",
        ));
    };
    let mut persistence = json!({ "id": flags.volume });
    if let Some(principal) = flags.principal.as_deref().or(speaker()) {
        persistence["principal"] = json!(principal);
    }
    volume["scalar"] = json!({ "value": flags.size });
    volume["disk"]["persistence"] = persistence;
    volume["disk"]["volume"] = json!({ "mode": "RW", "container_path": flags.path });
    if flags.shared {
        volume["shared"] = json!({});
    }
    agent.change(client, "CREATE_VOLUMES", "volumes", &[volume.clone()])?;
    let document = json!({ "agent": agent.id, "volume": volume });
    let line = format!(
        "created volume {} on {}\n",
        printable(&flags.volume),
        agent.name
    );
    confirm(form, &document, &line)
}

fn destroy(client: &Client, form: OutputForm, flags: &DestroyVolumeFlags) -> Result<(), Failure> {
    let agent = Agent::named(client, &flags.agent)?;
    let mut volumes = agent.volumes(client)?;
    volumes.retain(|volume| {
        volume["disk"]["persistence"]["id"] == *flags.volume
            && flags
                .role
                .as_ref()
                .is_none_or(|role| role_of(volume) == role)
    });
    let [volume] = &volumes[..] else {
        let (exit, hint) = match volumes.is_empty() {
            true => (Exit::NotFound, "`shoal volumes list` lists the volumes"),
            false => (Exit::Usage, "select the volume with --role"),
        };
        let (count, name) = (volumes.len(), &agent.name);
        let id = printable(&flags.volume);
        let why = format!("agent {name} has {count} volumes with the id '{id}'");
        return Err(Failure::new(exit, why, hint));
    };
    let volumes = std::slice::from_ref(volume);
    agent.change(client, "DESTROY_VOLUMES", "volumes", volumes)?;
    let document = json!({ "agent": agent.id, "volume": volume });
    let line = format!(
        "destroyed volume {} on {}\n",
        printable(&flags.volume),
        agent.name
    );
    confirm(form, &document, &line)
}

/// The role for which a resource is reserved.
fn role_of(resource: &Value) -> &str {
    let top = resource["reservations"]
        .as_array()
        .and_then(|all| all.last());
    top.and_then(|top| top["role"].as_str()).unwrap_or_default()
}

/// Parses resources into Mesos' JSON form.
fn read(text: &str) -> Result<Vec<Value>, Failure> {
    let wrong = |why: String| {
        Failure::new(
            Exit::Usage,
            format!("'{text}' is not a list of resources: {why}"),
            "for example: 'cpus:2;mem:512;ports:[31000-31005]'",
        )
    };
    let resources = Resources::parse(text).map_err(|error| wrong(error.to_string()))?;
    if resources.is_empty() || !resources.is_plain() {
        return Err(wrong(
            "expected at least one NAME:AMOUNT, with at most three decimals".to_owned(),
        ));
    }
    Ok(to_json(&resources))
}

/// An agent of the cluster.
struct Agent {
    id: String,
    name: String,
}

impl Agent {
    fn all(client: &Client) -> Result<Vec<Agent>, Failure> {
        let rows = crate::agents::all(client)?.into_iter();
        let agents = rows.map(|row| Agent {
            id: row.id,
            name: printable(&row.name),
        });
        Ok(agents.collect())
    }

    /// Finds an agent by its id or name.
    fn named(client: &Client, name: &str) -> Result<Agent, Failure> {
        let mut all = Agent::all(client)?;
        all.retain(|agent| agent.id == name || agent.name == name);
        let count = all.len();
        match all.pop() {
            Some(one) if count == 1 => Ok(one),
            _ => Err(Failure::new(
                Exit::NotFound,
                format!("{count} agents are named '{}'", printable(name)),
                "`shoal agents` lists them with their ids",
            )),
        }
    }

    /// Its reserved resources, including volumes.
    fn reserved(&self, client: &Client) -> Result<Vec<Value>, Failure> {
        let document = client.get(&format!("/slaves?slave_id={}", encode(&self.id)))?;
        if document.pointer("/slaves/0").is_none() {
            return Err(Failure::new(
                Exit::Failed,
                format!(
                    "agent {} is disconnected: its reservations and volumes cannot change until it reconnects",
                    self.name
                ),
                "if it is permanently lost, `shoal gone AGENT` removes them",
            ));
        }
        let roles = document.pointer("/slaves/0/reserved_resources_full");
        let roles = roles.and_then(Value::as_object).into_iter().flatten();
        let lists = roles.filter_map(|(_, list)| list.as_array());
        // A listing has each reservation in both the old and the new format.
        let modern = |resource: &Value| {
            let mut resource = resource.clone();
            if let Some(fields) = resource.as_object_mut() {
                fields.remove("role");
                fields.remove("reservation");
            }
            resource
        };
        Ok(lists.flatten().map(modern).collect())
    }

    fn volumes(&self, client: &Client) -> Result<Vec<Value>, Failure> {
        let mut all = self.reserved(client)?;
        all.retain(|resource| !resource["disk"]["persistence"].is_null());
        Ok(all)
    }

    /// Calls a master's operator API about resources of this agent.
    fn change(
        &self,
        client: &Client,
        kind: &str,
        field: &str,
        resources: &[Value],
    ) -> Result<(), Failure> {
        let call = json!({
            "type": kind,
            (kind.to_ascii_lowercase()): { "agent_id": { "value": self.id }, (field): resources },
        });
        let changed = client.post("/api/v1", &call).map(|_| ());
        changed.map_err(|mut failure| {
            // Mesos' API gives no hints.
            if matches!(
                failure.code,
                ErrorCode::Conflict | ErrorCode::InsufficientResources
            ) {
                failure.hint =
                    "`shoal tasks` and `shoal volumes` show what uses the resources".to_owned();
            }
            failure
        })
    }
}
