//! Shoal's own routes.
//!
//! The columns are the fields of [`Route`]: methods, paths, token role (reads/writes), ACL, password realm, audit
//! policy, listener, optional headers, metric label, and the value for the handler.

use std::convert::identity;

use shoal_api::job::Switch;
use shoal_api::overrides::Action;
use shoal_auth::authorize::List::{
    AccessSandboxes, DeactivateAgents, DrainAgents, EnterTasks, MarkAgentsGone, ReactivateAgents,
    RunTasks, StartMaintenances, StopMaintenances, TeardownFrameworks, UpdateMaintenanceSchedules,
    UpdateQuotas, UpdateWeights, ViewContainers,
};
use shoal_builtin::services::Steer;
use shoal_spec::operations::Verb;

use super::chaos::ChaosRoute;
use super::kv::KvRoute;
use super::needs::{
    ADMIN, ANY, CHAOS, DEPLOY, HOST, MASTER, METRICS, OBSERVE, OPERATE, PUBLIC, READ, VIEW,
    VIEW_ALL, admin, all, get, some,
};
use super::orders::{
    AgentVerb, Deployments, HostSession, ImageRoute, JobVerb, MachineVerb, Members, RebootRoute,
    StatusRoute, TrashRoute, VolumeRoute,
};
use super::rollouts::{RolloutRoute, RolloutVerb};
use super::row::{Route, routes};
use super::security::{
    ChannelRoute, ClusterRoute, EnrollmentRoute, IngressRoute, JoinTokenRoute, OffsiteRoute,
    SecretRoute, SecurityRoute, SignInRoute, SsoRoute, TeamRoute, TokenRoute,
};
use super::services::{EditorRoute, ProjectRoute, ServiceVerb};
use super::sites::{LocalRoute, SiteRoute};
use super::{Endpoint, KeyringRoute, LaneRoute, Ours, Page};

/// The routes that match before all others, and only without additional slashes.
pub(super) const ROOT: &[Route] = routes! {
    identity => {
        GET "shoal/v1/members"                   VIEW_ALL OBSERVE                  Method Writes Agent All   "members" => Endpoint::Members(Members::List);
        GET ""|"page.js"|"page.css"|"console/**" PUBLIC   OBSERVE                  Method Writes Both  Plain "page"    file => Endpoint::Page(Page::Console(file));
        GET "shoal/v1/openapi.json"              PUBLIC   OBSERVE                  Method Writes Both  Plain "page"    => Endpoint::Page(Page::OpenApi);
        POST "shoal/downloads"                   PUBLIC   OBSERVE                  Open  Handler Agent Plain "sites"   => Endpoint::Sharing;
        POST "shoal/snapshots"                   PUBLIC   OBSERVE                  Open  Handler Agent Plain "sites"   => Endpoint::SiteSnapshots;
        POST "shoal/reboot"                      MASTER   OBSERVE                  Open  Handler Node  Plain "maintenance" => Endpoint::RebootOrder;
        POST "shoal/copies"                      PUBLIC   OBSERVE                  Open  Handler Agent Plain "sites"   => Endpoint::Copies;
        GET "runbooks"                           PUBLIC   OBSERVE                  Method Writes Both  Plain "page"    => Endpoint::Page(Page::Runbooks);
        GET "metrics"                            METRICS  get("/metrics/snapshot") Method Writes Both  Plain "metrics" => Endpoint::Metrics;
    }
};

/// The routes below `/shoal/v1/`. `shoal_v1::openapi` describes their parameters and documents.
pub(super) const NATIVE: &[Route] = routes! {
    Endpoint::Keyring => {
        GET  "keyring"         ADMIN OBSERVE          Method Always Node Plain "keyring" => KeyringRoute::List;
        POST "keyring/install" ADMIN admin("keyring") Method Writes Node Plain "keyring" => KeyringRoute::Install;
        POST "keyring/use"     ADMIN admin("keyring") Method Writes Node Plain "keyring" => KeyringRoute::Use;
        POST "keyring/remove"  ADMIN admin("keyring") Method Writes Node Plain "keyring" => KeyringRoute::Remove;
    }
    Endpoint::Members => {
        GET  "members"              VIEW_ALL OBSERVE          Method Writes Node All "members" => Members::List;
        GET  "members/self"         VIEW_ALL OBSERVE          Method Writes Node All "members" => Members::Own;
        GET  "members/stream"       VIEW_ALL OBSERVE          Method Writes Node All "members" => Members::Stream;
        GET  "members/rtt"          VIEW_ALL OBSERVE          Method Writes Node All "members" => Members::Distance;
        POST "members/join"         ADMIN    admin("members") Method Writes Node All "members" => Members::Join;
        POST "members/leave"        ADMIN    admin("members") Method Writes Node All "members" => Members::Leave;
        POST "members/remove"       ADMIN    admin("members") Method Writes Node All "members" => Members::Remove;
        POST "members/tags"         ADMIN    admin("members") Method Writes Node All "members" => Members::Tags;
        POST "members/event"        ADMIN    admin("events")  Method Writes Node All "members" => Members::Event;
        POST "members/query"        ADMIN    admin("events")  Method Writes Node All "members" => Members::Query;
        POST "members/reachability" ADMIN    admin("events")  Method Writes Node All "members" => Members::Reachability;
    }
    identity => {
        GET  "leader"                      ANY    OBSERVE        Method Writes Node All  "leader"      => Endpoint::Leader;
        POST "apply"                       DEPLOY READ           Method Writes Node All  "apply"       => Endpoint::Apply;
        POST "services/{service}/scale"    OPERATE some(RunTasks) Method Writes Node Cors "deployments" id => Endpoint::Service(ServiceVerb::Scale, id);
        POST "services/{service}/restart"  OPERATE some(RunTasks) Method Writes Node Cors "deployments" id => Endpoint::Service(ServiceVerb::Restart, id);
        POST "services/{service}/rollback" OPERATE some(RunTasks) Method Writes Node Cors "deployments" id => Endpoint::Service(ServiceVerb::Rollback, id);
        POST "services/{service}/promote"  DEPLOY some(RunTasks) Method Writes Node Cors "deployments" id => Endpoint::Service(ServiceVerb::Promote, id);
        POST "services/{service}/stop"     DEPLOY some(RunTasks) Method Writes Node Cors "deployments" id => Endpoint::Service(ServiceVerb::Stop, id);
        POST "groups/{group}/stop"         DEPLOY some(RunTasks) Method Writes Node Cors "deployments" id => Endpoint::Service(ServiceVerb::StopGroup, id);
    }
    Endpoint::Ours => {
        GET "events"       VIEW READ Method Writes Node All "events"    => Ours::Events;
        GET "targets"      ANY  READ Method Writes Node All "targets"   => Ours::Targets;
        GET "published"    VIEW READ Method Writes Node All "published" => Ours::Published;
        GET "traefik"      VIEW READ Method Writes Node All "traefik"   => Ours::Traefik;
        GET "why/{name}"   VIEW READ Method Writes Node All "why"       id => Ours::Why(id);
        GET "session"      ANY  READ Method Writes Node All "status"    => Ours::Session;
        GET "specs"        VIEW READ Method Writes Node All "specs"     => Ours::Specs(None);
        GET "specs/{name}" VIEW READ Method Writes Node All "specs"     id => Ours::Specs(Some(id));
    }
    Endpoint::Ours => {
        GET  "networks"       VIEW  READ              Method Writes Node All "networks" => Ours::Networks;
        POST "networks/range" ADMIN admin("security") Method Writes Node All "networks" => Ours::NetworkRange;
    }
    Endpoint::Ours => {
        GET  "agents"                    VIEW_ALL READ                     Method Writes Node All "agents"     => Ours::Agents;
        GET  "agent-map"                 VIEW_ALL READ                     Method Writes Node All "agents"     => Ours::AgentMap;
        GET  "agents/{agent}"            VIEW_ALL READ                     Method Writes Node All "agents"     id => Ours::Agent(id);
        POST "agents/{agent}/gone"       ADMIN    all(MarkAgentsGone)      Method Writes Node All "agents"     id => Ours::AgentOrder(AgentVerb::Gone, id);
        POST "agents/{agent}/drain"      ADMIN    all(DrainAgents)         Method Writes Node All "agents"     id => Ours::AgentOrder(AgentVerb::Drain, id);
        POST "agents/{agent}/deactivate" ADMIN    all(DeactivateAgents)    Method Writes Node All "agents"     id => Ours::AgentOrder(AgentVerb::Deactivate, id);
        POST "agents/{agent}/reactivate" ADMIN    all(ReactivateAgents)    Method Writes Node All "agents"     id => Ours::AgentOrder(AgentVerb::Reactivate, id);
        POST "agents/{agent}/migrate"    ADMIN    all(DrainAgents)         Method Writes Node All "migrations" id => Ours::Migrate(id);
        GET  "agents/{agent}/metrics"    METRICS  get("/metrics/snapshot") Method Writes Node All "metrics"    id => Ours::AgentMetrics(id);
        POST "agents/{agent}/exec"       HOST     READ                     Method Writes Node All "exec"       id => Ours::OnHost(HostSession::Exec, id);
        GET  "agents/{agent}/terminal"   HOST     READ                     Write  Always Node All "exec"       id => Ours::OnHost(HostSession::Terminal, id);
        POST "agents/{agent}/port-forward" HOST   READ                     Method Writes Node All "exec"       id => Ours::OnHost(HostSession::PortForward, id);
        POST "outage/end-wait"           ADMIN    all(MarkAgentsGone)      Method Writes Node All "agents"     => Ours::EndWait;
        GET  "loss/{selector}"           VIEW_ALL READ                     Method Writes Node All "agents"     id => Ours::Loss(id);
        GET  "migrations"                VIEW_ALL READ                     Method Writes Node All "migrations" => Ours::Migrations;
        POST "rebalance"                 DEPLOY   some(RunTasks)           Method Writes Node All "migrations" => Ours::Rebalance;
    }
    Endpoint::Ours => {
        GET  "maintenance"                    VIEW_ALL READ                            Method Writes Node All "maintenance" => Ours::Maintenance;
        GET  "reboots"                        VIEW_ALL READ                            Method Writes Node All "maintenance" => Ours::Reboots(RebootRoute::Status);
        POST "reboots/start"                  ADMIN    all(StartMaintenances)          Method Writes Node All "maintenance" => Ours::Reboots(RebootRoute::Start);
        POST "reboots/resume"                 ADMIN    all(StartMaintenances)          Method Writes Node All "maintenance" => Ours::Reboots(RebootRoute::Resume);
        POST "reboots/cancel"                 ADMIN    all(StopMaintenances)           Method Writes Node All "maintenance" => Ours::Reboots(RebootRoute::Cancel);
        POST "maintenance/{machine}/schedule" ADMIN    all(UpdateMaintenanceSchedules) Method Writes Node All "maintenance" id => Ours::Maintain(MachineVerb::Schedule, id);
        POST "maintenance/{machine}/cancel"   ADMIN    all(UpdateMaintenanceSchedules) Method Writes Node All "maintenance" id => Ours::Maintain(MachineVerb::Cancel, id);
        POST "maintenance/{machine}/down"     ADMIN    all(StartMaintenances)          Method Writes Node All "maintenance" id => Ours::Maintain(MachineVerb::Down, id);
        POST "maintenance/{machine}/up"       ADMIN    all(StopMaintenances)           Method Writes Node All "maintenance" id => Ours::Maintain(MachineVerb::Up, id);
    }
    Endpoint::Ours => {
        GET  "frameworks"                      VIEW_ALL READ                     Method Writes Node All "frameworks" => Ours::Frameworks;
        POST "frameworks/{framework}/teardown" ADMIN    some(TeardownFrameworks) Method Writes Node All "teardown"   id => Ours::Teardown(id);
        GET  "offers"                          VIEW_ALL READ                     Method Writes Node All "offers"     => Ours::Offers;
        GET  "roles"                           VIEW_ALL READ                     Method Writes Node All "roles"      => Ours::Roles;
        POST "roles/{role}/weight"             ADMIN    some(UpdateWeights)      Method Writes Node All "roles"      id => Ours::RoleWeight(id);
        POST "roles/{role}/quota"              ADMIN    some(UpdateQuotas)       Method Writes Node All "roles"      id => Ours::RoleQuota(id);
    }
    Endpoint::Ours => {
        GET  "tasks"                     VIEW   READ                  Method Writes Node All "tasks"    => Ours::Tasks;
        GET  "tasks/{task}"              VIEW   READ                  Method Writes Node All "tasks"    id => Ours::Task(id);
        GET  "tasks/{task}/timeline"     VIEW   READ                  Method Writes Node All "timeline" id => Ours::Timeline(id);
        GET  "tasks/{task}/logs"         VIEW   some(AccessSandboxes) Method Writes Both All "logs"     id => Ours::TaskLogs(id);
        GET  "tasks/{task}/files"        VIEW   some(AccessSandboxes) Method Writes Node All "files"    id => Ours::TaskFiles(id);
        GET  "tasks/{task}/file"         VIEW   some(AccessSandboxes) Method Writes Node All "files"    id => Ours::TaskFile(id);
        GET  "tasks/{task}/usage"        VIEW   some(ViewContainers)  Method Writes Node All "usage"    id => Ours::Usage(Some(id));
        POST "tasks/{task}/exec"         DEPLOY some(EnterTasks)      Method Writes Both All "exec"     id => Ours::TaskExec(id);
        GET  "tasks/{task}/terminal"     DEPLOY some(EnterTasks)      Write  Always Node All "exec"     id => Ours::TaskTerminal(id);
        POST "tasks/{task}/port-forward" DEPLOY some(EnterTasks)      Method Writes Node All "exec"     id => Ours::TaskPortForward(id);
        GET  "resolve"                   VIEW   READ                  Method Writes Both All "tasks"    => Ours::Resolve;
        GET  "names"                     VIEW   READ                  Method Writes Node All "tasks"    => Ours::Names;
        GET  "usage"                     VIEW   some(ViewContainers)  Method Writes Node All "usage"    => Ours::Usage(None);
        POST "tasks/{task}/kill"         DEPLOY some(RunTasks)        Method Writes Node All "kill"     id => Ours::TaskKill(id);
    }
    Endpoint::Ours => {
        GET "services/{service}/access-log" VIEW some(AccessSandboxes) Method Writes Node All "logs" id => Ours::AccessLog(id);
    }
    identity => {
        GET "agents/{agent}/usage-history"          VIEW_ALL some(ViewContainers) Method Writes Node All  "usage" id => Endpoint::Ours(Ours::AgentHistory(id));
        GET "services/{service}/usage-history"      VIEW     some(ViewContainers) Method Writes Node All  "usage" id => Endpoint::Ours(Ours::ServiceHistory(id));
        GET "site/usage-history"                    VIEW_ALL some(ViewContainers) Method Writes Both Cors "usage" => Endpoint::Local(LocalRoute::AgentHistory);
        GET "site/services/{service}/usage-history" VIEW     some(ViewContainers) Method Writes Both Cors "usage" id => Endpoint::Local(LocalRoute::ServiceHistory(id));
    }
    Endpoint::Ours => {
        POST "runs"                DEPLOY some(RunTasks) Method Writes Node All "runs" => Ours::Runs;
        GET  "runs/{run}"          VIEW   READ           Method Writes Node All "runs" id => Ours::Run(id);
        POST "runs/{run}/kill"     DEPLOY some(RunTasks) Method Writes Node All "kill" id => Ours::RunKill(id);
        GET  "jobs"                VIEW   READ           Method Writes Node All "jobs" => Ours::Jobs;
        GET  "jobs/graph"          VIEW   READ           Method Writes Node All "jobs" => Ours::JobGraph;
        POST "jobs/pause"          ADMIN  all(RunTasks)  Method Writes Node All "jobs" => Ours::PauseJobs(Switch::On);
        POST "jobs/resume"         ADMIN  all(RunTasks)  Method Writes Node All "jobs" => Ours::PauseJobs(Switch::Off);
        GET  "jobs/{job}/runs"     VIEW   READ           Method Writes Node All "jobs" id => Ours::JobRuns(id);
        POST "jobs/{job}/run"      DEPLOY some(RunTasks) Method Writes Node All "jobs" id => Ours::JobOrder(JobVerb::Run, id);
        POST "jobs/{job}/backfill" DEPLOY some(RunTasks) Method Writes Node All "jobs" id => Ours::JobOrder(JobVerb::Backfill, id);
        POST "jobs/{job}/rerun"    DEPLOY some(RunTasks) Method Writes Node All "jobs" id => Ours::JobOrder(JobVerb::Rerun, id);
        POST "jobs/{job}/enable"   DEPLOY some(RunTasks) Method Writes Node All "jobs" id => Ours::JobOrder(JobVerb::Enable, id);
        POST "jobs/{job}/disable"  DEPLOY some(RunTasks) Method Writes Node All "jobs" id => Ours::JobOrder(JobVerb::Disable, id);
        POST "jobs/{job}/kill"     DEPLOY some(RunTasks) Method Writes Node All "jobs" id => Ours::JobOrder(JobVerb::Kill, id);
        POST "jobs/{job}/remove"   DEPLOY some(RunTasks) Method Writes Node All "jobs" id => Ours::JobOrder(JobVerb::Remove, id);
    }
    Endpoint::Lanes => {
        GET    "lanes"               VIEW   READ           Method Writes Both Cors "lanes" => LaneRoute::List;
        DELETE "lanes/{lane}"        DEPLOY some(RunTasks) Method Writes Both Cors "lanes" id => LaneRoute::Delete(id);
        POST   "lanes/{lane}/run"    DEPLOY some(RunTasks) Method Writes Both Cors "lanes" id => LaneRoute::Run(id);
        POST   "lanes/{lane}/stream" DEPLOY some(RunTasks) Method Writes Both Cors "lanes" id => LaneRoute::Stream(id);
        GET    "lane-usage"          VIEW   READ           Method Writes Both Cors "lanes" => LaneRoute::Usage;
    }
    Endpoint::Local => {
        GET  "site/services/{service}"          VIEW   READ                  Method Writes  Both Cors "sites" id => LocalRoute::Progress(id);
        POST "site/services/{service}/restart"  OPERATE some(RunTasks)        Method Handler Both Cors "sites" id => LocalRoute::Act(Action::Restart, id);
        POST "site/services/{service}/rollback" OPERATE some(RunTasks)        Method Handler Both Cors "sites" id => LocalRoute::Act(Action::Rollback, id);
        POST "site/services/{service}/suspend"  OPERATE some(RunTasks)        Method Handler Both Cors "sites" id => LocalRoute::Act(Action::Suspend, id);
        POST "site/services/{service}/resume"   OPERATE some(RunTasks)        Method Handler Both Cors "sites" id => LocalRoute::Act(Action::Resume, id);
        POST "site/services/{service}/clear"    DEPLOY some(RunTasks)        Method Handler Both Cors "sites" id => LocalRoute::Act(Action::Clear, id);
        POST "site/jobs/{job}/run"              DEPLOY some(RunTasks)        Method Handler Both Cors "sites" id => LocalRoute::RunJob(id);
        GET  "site/runs/{task}"                 VIEW   READ                  Method Writes  Both Cors "sites" id => LocalRoute::Run(id);
        GET  "site/volumes"                     VIEW   READ                  Method Writes  Both Cors "sites" => LocalRoute::Volumes;
        POST "site/volumes/restore"             DEPLOY some(RunTasks)        Method Handler Both Cors "sites" => LocalRoute::Restore;
        GET  "site/snapshots/{snapshot}"        DEPLOY some(AccessSandboxes) Write  Always  Both Cors "sites" id => LocalRoute::SnapshotData(id);
        GET  "site/audit"                       ADMIN  admin("security")     Write  Writes  Both Cors "sites" => LocalRoute::Audit;
    }
    Endpoint::Sites => {
        DELETE "site-overrides/{service}" DEPLOY some(RunTasks) Method Writes Node Cors "sites" id => SiteRoute::Clear(id);
        GET "site"         VIEW READ Method Writes Both Cors "sites" => SiteRoute::Own;
        GET "sites"        VIEW READ Method Writes Node Cors "sites" => SiteRoute::List;
        GET "sites/{site}" VIEW READ Method Writes Node Cors "sites" id => SiteRoute::One(id);
        POST "sites/{site}/set" ADMIN admin("security") Method Writes Node All "sites" id => SiteRoute::Set(id);
    }
    |it| Endpoint::Ours(Ours::Deployments(it)) => {
        GET  "deployments"                     VIEW   READ           Method Writes Node All "deployments" => Deployments::List;
        GET  "deployments/{deployment}"        VIEW   READ           Method Writes Node All "deployments" id => Deployments::One(id);
        POST "deployments/{deployment}/pause"  DEPLOY some(RunTasks) Method Writes Node All "deployments" id => Deployments::Steer(Steer::Pause, id);
        POST "deployments/{deployment}/resume" DEPLOY some(RunTasks) Method Writes Node All "deployments" id => Deployments::Steer(Steer::Resume, id);
        GET  "rollouts"                        VIEW   READ           Method Writes Node All "deployments" => Deployments::Rollouts;
        GET  "history/{service}"               VIEW   READ           Method Writes Node All "deployments" id => Deployments::History(id);
        GET  "definitions/{service}"           VIEW   READ           Method Writes Node All "deployments" id => Deployments::Definition(id);
        GET  "scaling"                         VIEW   READ           Method Writes Node All "deployments" => Deployments::Scaling;
        GET  "traffic/{service}"               VIEW   READ           Method Writes Node All "deployments" id => Deployments::Traffic(id);
    }
    |it| Endpoint::Ours(Ours::Status(it)) => {
        GET  "services"           VIEW READ Method Writes  Node All "status" => StatusRoute::Services;
        GET  "services/{service}" VIEW READ Method Writes  Node All "status" id => StatusRoute::Service(id);
        GET  "status"             VIEW READ Method Writes  Node All "status" => StatusRoute::Cluster;
        GET  "status/{name}"      VIEW READ Method Writes  Node All "status" id => StatusRoute::One(id);
        GET  "overview"           VIEW READ Method Writes  Node All "status" => StatusRoute::Summary;
        POST "plan"               VIEW READ Method Handler Node All "status" => StatusRoute::Plan;
        POST "plan-project"       VIEW READ Method Handler Node All "status" => StatusRoute::Project;
    }
    Endpoint::Projects => {
        POST "projects/{project}/apply"    DEPLOY some(RunTasks) Method Writes Node All "deployments" id => ProjectRoute::Start(Verb::Apply, id);
        POST "projects/{project}/restart"  OPERATE some(RunTasks) Method Writes Node All "deployments" id => ProjectRoute::Start(Verb::Restart, id);
        POST "projects/{project}/suspend"  OPERATE some(RunTasks) Method Writes Node All "deployments" id => ProjectRoute::Start(Verb::Suspend, id);
        POST "projects/{project}/resume"   OPERATE some(RunTasks) Method Writes Node All "deployments" id => ProjectRoute::Start(Verb::Resume, id);
        POST "projects/{project}/rollback" OPERATE some(RunTasks) Method Writes Node All "deployments" id => ProjectRoute::Start(Verb::Rollback, id);
        POST "projects/{project}/stop"     DEPLOY some(RunTasks) Method Writes Node All "deployments" id => ProjectRoute::Start(Verb::Stop, id);
        GET  "apply-sets/{set}"            VIEW   READ           Method Writes Node All "deployments" id => ProjectRoute::Set(id);
        POST "apply-sets/{set}/prune"      DEPLOY some(RunTasks) Method Writes Node All "deployments" id => ProjectRoute::Prune(id);
        POST "apply-labels"                DEPLOY some(RunTasks) Method Writes Node All "deployments" => ProjectRoute::Label;
        GET  "project-operations"          VIEW   READ           Method Writes Node All "deployments" => ProjectRoute::Operations(None);
        GET  "project-operations/{id}"     VIEW   READ           Method Writes Node All "deployments" id => ProjectRoute::Operations(Some(id));
    }
    Endpoint::Editor => {
        GET  "specs/{name}/toml" VIEW   READ           Method Writes  Node Cors "specs" id => EditorRoute::Export(id);
        POST "plan-toml"         DEPLOY some(RunTasks) Method Handler Node Cors "specs" => EditorRoute::Plan;
    }
    Endpoint::Rollouts => {
        POST "apply-sites"                   DEPLOY READ Method Writes Node All "deployments" => RolloutRoute::Apply;
        GET  "site-rollouts"                 VIEW   READ Method Writes Node All "deployments" => RolloutRoute::List;
        GET  "site-rollouts/{name}"          VIEW   READ Method Writes Node All "deployments" id => RolloutRoute::One(id);
        POST "site-rollouts/{name}/pause"    DEPLOY READ Method Writes Node All "deployments" id => RolloutRoute::Steer(RolloutVerb::Pause, id);
        POST "site-rollouts/{name}/resume"   DEPLOY READ Method Writes Node All "deployments" id => RolloutRoute::Steer(RolloutVerb::Resume, id);
        POST "site-rollouts/{name}/rollback" OPERATE READ Method Writes Node All "deployments" id => RolloutRoute::Steer(RolloutVerb::Rollback, id);
        POST "site-rollouts/{name}/remove"   DEPLOY READ Method Writes Node All "deployments" id => RolloutRoute::Steer(RolloutVerb::Remove, id);
    }
    |it| Endpoint::Ours(Ours::Images(it)) => {
        GET  "images"        VIEW   READ           Method Writes Node All "images" => ImageRoute::List;
        PUT  "images/load"   DEPLOY some(RunTasks) Method Writes Node All "images" => ImageRoute::Load;
        POST "images/remove" DEPLOY some(RunTasks) Method Writes Node All "images" => ImageRoute::Remove;
    }
    |it| Endpoint::Ours(Ours::Volumes(it)) => {
        GET    "volumes/transfers"            VIEW   READ                  Method Writes Node All "volumes" => VolumeRoute::Transfers;
        POST   "volumes/move"                 DEPLOY some(RunTasks)        Method Writes Node All "volumes" => VolumeRoute::Move;
        POST   "volumes/cancel"               DEPLOY some(RunTasks)        Method Writes Node All "volumes" => VolumeRoute::Cancel;
        POST   "volumes/acknowledge"          DEPLOY some(RunTasks)        Method Writes Node All "volumes" => VolumeRoute::Acknowledge;
        POST   "volumes/restore"              DEPLOY some(RunTasks)        Method Writes Node All "volumes" => VolumeRoute::Restore;
        GET    "volumes/restore-points"       VIEW   READ                  Method Writes Node All "volumes" => VolumeRoute::RestorePoints;
        GET    "volumes/contents"             DEPLOY some(AccessSandboxes) Write  Always Node All "volumes" => VolumeRoute::Contents;
        POST   "volumes/rehearse"             DEPLOY some(RunTasks)        Method Writes Node All "volumes" => VolumeRoute::Rehearse;
        POST   "volumes/snapshot"             DEPLOY some(RunTasks)        Method Writes Node All "volumes" => VolumeRoute::Snapshot;
        GET    "volumes/snapshots"            VIEW   READ                  Method Writes Node All "volumes" => VolumeRoute::Snapshots;
        DELETE "volumes/snapshots/{snapshot}" DEPLOY some(RunTasks)        Method Writes Node All "volumes" id => VolumeRoute::DeleteSnapshot(id);
        GET    "volumes/export"               DEPLOY some(AccessSandboxes) Write  Always Node All "volumes" => VolumeRoute::Export;
        PUT    "volumes/import"               DEPLOY some(RunTasks)        Method Writes Node All "volumes" => VolumeRoute::Import;
        POST   "volumes/compare"              DEPLOY some(RunTasks)        Method Writes Node All "volumes" => VolumeRoute::Compare;
        PUT    "volumes/files"                DEPLOY some(RunTasks)        Method Writes Node All "volumes" => VolumeRoute::WriteFiles;
    }
    |it| Endpoint::Ours(Ours::Trash(it)) => {
        GET  "trash"                 VIEW   READ                  Method Writes Node All "trash" => TrashRoute::List;
        GET  "trash/preview"         VIEW   READ                  Method Writes Node All "trash" => TrashRoute::Preview;
        GET  "trash/{entry}/archive" DEPLOY some(AccessSandboxes) Method Always Node All "trash" id => TrashRoute::Archive(id);
        POST "trash/{entry}/restore" DEPLOY some(RunTasks)        Method Writes Node All "trash" id => TrashRoute::Restore(id);
        POST "trash/{entry}/purge"   DEPLOY some(RunTasks)        Method Writes Node All "trash" id => TrashRoute::Purge(id);
        GET  "named-volumes"                 VIEW   READ           Method Writes Node All "trash" => TrashRoute::ListNamed;
        POST "named-volumes/{volume}/remove" DEPLOY some(RunTasks) Method Writes Node All "trash" id => TrashRoute::RemoveNamed(id);
    }
    Endpoint::Ours => {
        GET  "quorum"           VIEW_ALL READ            Method Writes Node All "quorum"  => Ours::Quorum;
        GET  "backup"           ADMIN    admin("backup") Write  Always Node All "backup"  => Ours::Backup;
        POST "quorum/remove"    ADMIN    admin("quorum") Method Writes Node All "quorum"  => Ours::QuorumRemove;
        POST "quorum/transfer"  ADMIN    admin("quorum") Method Writes Node All "quorum"  => Ours::QuorumTransfer;
        POST "quorum/promote"   ADMIN    admin("quorum") Method Writes Node All "quorum"  => Ours::QuorumPromote;
        GET  "upgrade"          VIEW_ALL READ            Method Writes Node All "upgrade" => Ours::Upgrade;
        POST "upgrade/finalize" ADMIN    admin("quorum") Method Writes Node All "upgrade" => Ours::UpgradeFinalize;
        PUT  "upgrade/binary"   ADMIN    admin("quorum") Method Writes Node All "upgrade" => Ours::UpgradeUpload;
        POST "upgrade/apply"    ADMIN    admin("quorum") Method Writes Node All "upgrade" => Ours::UpgradeApply;
        POST "upgrade/cancel"   ADMIN    admin("quorum") Method Writes Node All "upgrade" => Ours::UpgradeCancel;
    }
    Endpoint::Chaos => {
        GET            "chaos/faults"           VIEW_ALL/CHAOS READ Method Writes  Node Cors "chaos" => ChaosRoute::Faults;
        GET|PUT|DELETE "chaos/faults/{fault}"   VIEW_ALL/CHAOS READ Method Writes  Node Cors "chaos" id => ChaosRoute::Fault(id);
        POST           "chaos/halt"             VIEW_ALL/CHAOS READ Method Writes  Node Cors "chaos" => ChaosRoute::Halt;
        GET            "chaos/health/{service}" VIEW_ALL/CHAOS READ Method Writes  Node Cors "chaos" id => ChaosRoute::Health(id);
        GET            "chaos/invariants"       VIEW_ALL/CHAOS READ Method Writes  Node Cors "chaos" => ChaosRoute::Invariants;
        GET|POST       "chaos/reports"          VIEW_ALL/CHAOS READ Method Writes  Node Cors "chaos" => ChaosRoute::Reports;
        GET            "chaos/reports/{report}" VIEW_ALL/CHAOS READ Method Writes  Node Cors "chaos" id => ChaosRoute::Report(id);
        POST           "chaos/node"             VIEW_ALL/CHAOS READ Method Handler Node Cors "chaos" => ChaosRoute::Node;
        // A guard has no token. Its fault's key permits it only to learn of a halt, and to report the end.
        POST           "chaos/guard"            PUBLIC         READ Open   Handler Node Cors "chaos" => ChaosRoute::Guard;
    }
    Endpoint::Kv => {
        GET  "kv"                VIEW   READ Method Writes  Node Cors "kv" => KvRoute::List;
        POST "kv/put"            DEPLOY READ Method Writes  Node Cors "kv" => KvRoute::Put;
        POST "kv/delete"         DEPLOY READ Method Writes  Node Cors "kv" => KvRoute::Delete;
        POST "kv/import"         ADMIN  READ Method Writes  Node Cors "kv" => KvRoute::Import;
        POST "kv/sessions/open"  DEPLOY READ Method Writes  Node Cors "kv" => KvRoute::Open;
        POST "kv/sessions/renew" DEPLOY READ Method Handler Node Cors "kv" => KvRoute::Renew;
        POST "kv/sessions/close" DEPLOY READ Method Writes  Node Cors "kv" => KvRoute::Close;
        POST "kv/acl"                 ADMIN admin("kv")       Method Writes Node Cors "kv" => KvRoute::Acl;
        GET  "kv/users"               ADMIN admin("security") Method Writes Node Cors "kv" => KvRoute::Users;
        POST "kv/users/{user}/create" ADMIN admin("security") Method Writes Node Cors "kv" id => KvRoute::CreateUser(id);
        POST "kv/users/{user}/revoke" ADMIN admin("security") Method Writes Node Cors "kv" id => KvRoute::RevokeUser(id);
    }
    |it| security(SecurityRoute::Cluster(it)) => {
        GET  "cluster"                    ADMIN admin("security") Method Writes Node All "cluster" => ClusterRoute::Status;
        GET  "cluster/nodes"              ADMIN admin("security") Method Writes Node All "cluster" => ClusterRoute::Nodes;
        POST "cluster/nodes/{node}/evict" ADMIN admin("security") Method Writes Node All "cluster" id => ClusterRoute::Evict(id);
        POST "cluster/rotate-ca"          ADMIN admin("security") Method Writes Node All "cluster" => ClusterRoute::RotateCa;
        POST "cluster/rotate-gossip-key"  ADMIN admin("security") Method Writes Node All "cluster" => ClusterRoute::RotateGossipKey;
        POST "cluster/enforce"            ADMIN admin("security") Method Writes Node All "cluster" => ClusterRoute::Enforce;
        POST "cluster/confine-images"     ADMIN admin("security") Method Writes Node All "cluster" => ClusterRoute::ConfineImages;
    }
    |it| security(SecurityRoute::JoinTokens(it)) => {
        GET  "cluster/join-tokens"                ADMIN admin("security") Method Writes Node All "cluster" => JoinTokenRoute::List;
        POST "cluster/join-tokens/create"         ADMIN admin("security") Method Writes Node All "cluster" => JoinTokenRoute::Create;
        POST "cluster/join-tokens/{token}/revoke" ADMIN admin("security") Method Writes Node All "cluster" id => JoinTokenRoute::Revoke(id);
    }
    |it| security(SecurityRoute::Enrollments(it)) => {
        GET  "cluster/enrollments"                       ADMIN admin("security") Method Writes Node All "cluster" => EnrollmentRoute::List;
        POST "cluster/enrollments/{fingerprint}/approve" ADMIN admin("security") Method Writes Node All "cluster" id => EnrollmentRoute::Approve(id);
        POST "cluster/enrollments/{fingerprint}/reject"  ADMIN admin("security") Method Writes Node All "cluster" id => EnrollmentRoute::Reject(id);
    }
    |it| security(SecurityRoute::Tokens(it)) => {
        GET  "tokens"                ADMIN admin("security") Method Writes Node All "tokens" => TokenRoute::List;
        GET  "tokens/self"           ANY   READ              Method Writes Node All "tokens" => TokenRoute::Own;
        POST "tokens/create"         ADMIN admin("security") Method Writes Node All "tokens" => TokenRoute::Create;
        POST "tokens/{token}/extend" ADMIN admin("security") Method Writes Node All "tokens" id => TokenRoute::Extend(id);
        POST "tokens/{token}/revoke" ADMIN admin("security") Method Writes Node All "tokens" id => TokenRoute::Revoke(id);
    }
    |it| security(SecurityRoute::Sso(it)) => {
        GET  "sso/options"                     PUBLIC READ              Method Writes Node Cors "sso" => SsoRoute::Options;
        POST "sso/sign-out"                    ANY    READ              Method Writes Node Cors "sso" => SsoRoute::SignOut;
        GET  "sso"                             ADMIN  admin("security") Method Writes Node All  "sso" => SsoRoute::Settings;
        POST "sso/providers/{provider}/set"    ADMIN  admin("security") Method Writes Node All  "sso" id => SsoRoute::SetProvider(id);
        POST "sso/providers/{provider}/remove" ADMIN  admin("security") Method Writes Node All  "sso" id => SsoRoute::RemoveProvider(id);
        POST "sso/providers/{provider}/test"   ADMIN  admin("security") Method Writes Node All  "sso" id => SsoRoute::TestRules(id);
        POST "sso/rules/{rule}/set"            ADMIN  admin("security") Method Writes Node All  "sso" id => SsoRoute::SetRule(id);
        POST "sso/rules/{rule}/remove"         ADMIN  admin("security") Method Writes Node All  "sso" id => SsoRoute::RemoveRule(id);
    }
    |it| security(SecurityRoute::Sso(SsoRoute::SignIn(it))) => {
        POST "sso/code/start"   PUBLIC READ Method Handler Node Cors "sso" => SignInRoute::StartCode;
        POST "sso/code/finish"  PUBLIC READ Method Handler Node Cors "sso" => SignInRoute::FinishCode;
        POST "sso/device/start" PUBLIC READ Method Handler Node Cors "sso" => SignInRoute::StartDevice;
        POST "sso/device/poll"  PUBLIC READ Method Handler Node Cors "sso" => SignInRoute::PollDevice;
        POST "sso/exchange"     PUBLIC READ Method Handler Node Cors "sso" => SignInRoute::Exchange;
    }
    |it| security(SecurityRoute::Teams(it)) => {
        GET  "teams"               VIEW  READ              Method Writes Node All "teams" => TeamRoute::List;
        POST "teams/{team}/set"    ADMIN admin("security") Method Writes Node All "teams" id => TeamRoute::Set(id);
        POST "teams/{team}/remove" ADMIN admin("security") Method Writes Node All "teams" id => TeamRoute::Remove(id);
        GET  "hostnames"           VIEW  READ              Method Writes Node All "teams" => TeamRoute::Hostnames;
        POST "hostnames/release"   ADMIN admin("security") Method Writes Node All "teams" => TeamRoute::Release;
    }
    |it| security(SecurityRoute::Ingress(it)) => {
        GET  "ingress"         VIEW  READ              Method Writes Node All "ingress" => IngressRoute::Show;
        POST "ingress/enable"  ADMIN admin("security") Method Writes Node All "ingress" => IngressRoute::Enable;
        POST "ingress/disable" ADMIN admin("security") Method Writes Node All "ingress" => IngressRoute::Disable;
        POST "ingress/renew"   ADMIN admin("security") Method Writes Node All "ingress" => IngressRoute::Renew;
        POST "ingress/issuers/{issuer}/set"        ADMIN admin("security") Method Writes Node All "ingress" id => IngressRoute::SetIssuer(id);
        POST "ingress/issuers/{issuer}/remove"     ADMIN admin("security") Method Writes Node All "ingress" id => IngressRoute::RemoveIssuer(id);
        POST "ingress/wildcards/{wildcard}/set"    ADMIN admin("security") Method Writes Node All "ingress" id => IngressRoute::SetWildcard(id);
        POST "ingress/wildcards/{wildcard}/remove" ADMIN admin("security") Method Writes Node All "ingress" id => IngressRoute::RemoveWildcard(id);
    }
    |it| security(SecurityRoute::Channels(it)) => {
        GET  "channels"                  ADMIN admin("security") Method Writes Node All "cluster" => ChannelRoute::List;
        POST "channels/create"           ADMIN admin("security") Method Writes Node All "cluster" => ChannelRoute::Create;
        POST "channels/{channel}/test"   ADMIN admin("security") Method Writes Node All "cluster" id => ChannelRoute::Test(id);
        POST "channels/{channel}/remove" ADMIN admin("security") Method Writes Node All "cluster" id => ChannelRoute::Remove(id);
    }
    |it| security(SecurityRoute::Offsite(it)) => {
        GET  "offsite"         ADMIN admin("security") Method Writes Node All "backup" => OffsiteRoute::Show;
        POST "offsite/set"     ADMIN admin("security") Method Writes Node All "backup" => OffsiteRoute::Set;
        POST "offsite/unset"   ADMIN admin("security") Method Writes Node All "backup" => OffsiteRoute::Unset;
        POST "offsite/pause"   ADMIN admin("security") Method Writes Node All "backup" => OffsiteRoute::Pause;
        POST "offsite/resume"  ADMIN admin("security") Method Writes Node All "backup" => OffsiteRoute::Resume;
        POST "offsite/run"     ADMIN admin("security") Method Writes Node All "backup" => OffsiteRoute::Run;
        POST "offsite/verify"  ADMIN admin("security") Method Writes Node All "backup" => OffsiteRoute::Verify;
        POST "offsite/repair"  ADMIN admin("security") Method Writes Node All "backup" => OffsiteRoute::Repair;
        POST "offsite/restore" ADMIN admin("security") Method Writes Node All "backup" => OffsiteRoute::Restore;
    }
    |it| security(SecurityRoute::Secrets(it)) => {
        GET  "secrets"                 VIEW   READ           Method Writes Node All "secrets" => SecretRoute::List;
        GET  "secrets/{secret}"        DEPLOY some(RunTasks) Method Always Node All "secrets" id => SecretRoute::Get(id);
        GET  "secrets/{secret}/users"  VIEW   READ           Method Writes Node All "secrets" id => SecretRoute::Users(id);
        POST "secrets/{secret}/set"    DEPLOY some(RunTasks) Method Writes Node All "secrets" id => SecretRoute::Set(id);
        POST "secrets/{secret}/delete" DEPLOY some(RunTasks) Method Writes Node All "secrets" id => SecretRoute::Delete(id);
    }
    security => {
        GET "audit"   ADMIN admin("security") Method Writes Node All "audit"  => SecurityRoute::Audit;
        GET "backups" ADMIN admin("security") Method Writes Node All "backup" => SecurityRoute::Backups;
    }
};

fn security(route: SecurityRoute) -> Endpoint {
    Endpoint::Ours(Ours::Security(route))
}
