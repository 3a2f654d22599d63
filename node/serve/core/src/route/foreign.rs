//! The routes of Mesos, Marathon and Chronos.
//!
//! The columns are the fields of [`Route`]: methods, paths, token role (reads/writes), ACL, password realm, audit
//! policy, listener, optional headers, metric label, and the value for the handler.

use std::convert::identity;

use shoal_auth::authorize::List::{
    CreateVolumes, DestroyVolumes, ReserveResources, TeardownFrameworks, UnreserveResources,
    ViewFlags,
};
use shoal_chronos::Dialect;
use shoal_mesos::operator::form::Form;

use super::chronos::Chronos;
use super::marathon::{Marathon, Pods};
use super::needs::{
    ADMIN, ANY, CALL, DEPLOY, DEPLOY_ALL, EXECUTOR, METRICS, OBSERVE, PUBLIC, READ, VIEW, VIEW_ALL,
    all, get, some,
};
use super::row::{Route, routes};
use super::{Door, Endpoint, Files, Listing, Maintenance, Own};

/// The Mesos routes that also match the paths below them. The operator APIs check each call again by its type.
pub(super) const MESOS: &[Route] = routes! {
    identity => {
        POST            "api/v1/scheduler"  DEPLOY_ALL     CALL                     Frameworks Handler Node Plain "scheduler" => Endpoint::Scheduler;
        POST            "api/v1"            VIEW_ALL       READ                     Write      Handler Node Plain "operator"  => Endpoint::Operator;
        GET|PUT         "weights"           VIEW_ALL/ADMIN READ                     Method     Writes  Node Plain "weights"   => Endpoint::Weights;
        GET|POST|DELETE "quota"             VIEW_ALL/ADMIN READ                     Method     Writes  Node Plain "quota"     => Endpoint::Quota;
        POST            "teardown"          ADMIN          some(TeardownFrameworks) Method     Writes  Node Plain "teardown"  => Endpoint::Teardown;
        GET             "flags"             VIEW_ALL       all(ViewFlags)           Method     Writes  Node Plain "flags"     => Endpoint::Flags;
        GET             "system/stats.json" METRICS        OBSERVE                  Method     Writes  Both Plain "system"    => Endpoint::System;
        GET             "logging/toggle"    ADMIN          get("/logging/toggle")   Write      Query   Both Plain "logging"   => Endpoint::Logging;
        GET             "metrics/snapshot"  METRICS        get("/metrics/snapshot") Method     Writes  Node Plain "snapshot"  => Endpoint::Snapshot;
    }
    Endpoint::Own => {
        GET  "state"|"state.json"                           VIEW_ALL READ                       Method Writes  Agent Plain "listing"  => Own::State;
        GET  "flags"                                        VIEW_ALL all(ViewFlags)             Method Writes  Agent Plain "flags"    => Own::Flags;
        GET  "metrics/snapshot"                             METRICS  get("/metrics/snapshot")   Method Writes  Agent Plain "snapshot" => Own::Snapshot;
        GET  "files/browse"|"files/browse.json"             VIEW_ALL READ                       Method Writes  Agent Plain "files"    => Own::Files(Files::Browse);
        GET  "files/read"|"files/read.json"                 VIEW_ALL READ                       Method Writes  Agent Plain "files"    => Own::Files(Files::Read);
        GET  "files/download"|"files/download.json"         VIEW_ALL READ                       Method Writes  Agent Plain "files"    => Own::Files(Files::Download);
        GET  "files/debug"|"files/debug.json"               ADMIN    get("/files/debug")        Method Writes  Agent Plain "files"    => Own::Files(Files::Debug);
        POST "api/v1/executor"                              EXECUTOR CALL                       Open   Handler Agent Plain "executor" => Own::Executor;
        GET  "containers"                                   VIEW_ALL get("/containers")         Method Writes  Agent Plain "listing"  => Own::Containers;
        GET  "monitor/statistics"|"monitor/statistics.json" METRICS  get("/monitor/statistics") Method Writes  Agent Plain "listing"  => Own::Statistics;
        POST "api/v1"                                       VIEW_ALL READ                       Write  Handler Agent Plain "operator" => Own::Operator;
    }
    Endpoint::Listing => {
        GET "state"|"state.json"    VIEW_ALL READ Method Writes Node Plain "listing" => Listing::State;
        GET "state-summary"         VIEW_ALL READ Method Writes Node Plain "listing" => Listing::Summary;
        GET "slaves"                VIEW_ALL READ Method Writes Node Plain "listing" => Listing::Slaves;
        GET "frameworks"            VIEW_ALL READ Method Writes Node Plain "listing" => Listing::Frameworks;
        GET "tasks"|"tasks.json"    VIEW_ALL READ Method Writes Node Plain "listing" => Listing::Tasks;
        GET "roles"|"roles.json"    VIEW_ALL READ Method Writes Node Plain "listing" => Listing::Roles;
        GET "registrar(1)/registry" VIEW_ALL READ Method Writes Node Plain "listing" => Listing::Registry;
    }
    Endpoint::Reservations => {
        POST "reserve"         ADMIN some(ReserveResources)   Method Writes Node Plain "reservations" => Form::Reserve;
        POST "unreserve"       ADMIN some(UnreserveResources) Method Writes Node Plain "reservations" => Form::Unreserve;
        POST "create-volumes"  ADMIN some(CreateVolumes)      Method Writes Node Plain "reservations" => Form::CreateVolumes;
        POST "destroy-volumes" ADMIN some(DestroyVolumes)     Method Writes Node Plain "reservations" => Form::DestroyVolumes;
    }
    Endpoint::Maintenance => {
        GET|POST "maintenance/schedule" VIEW_ALL/ADMIN READ Method Writes Node Plain "maintenance" => Maintenance::Schedule;
        GET      "maintenance/status"   VIEW_ALL/ADMIN READ Method Writes Node Plain "maintenance" => Maintenance::Status;
        POST     "machine/down"         VIEW_ALL/ADMIN READ Method Writes Node Plain "maintenance" => Maintenance::Down;
        POST     "machine/up"           VIEW_ALL/ADMIN READ Method Writes Node Plain "maintenance" => Maintenance::Up;
    }
    Endpoint::Files => {
        GET "files/browse"|"files/browse.json"     VIEW_ALL READ                Method Writes Node Plain "files" => Files::Browse;
        GET "files/read"|"files/read.json"         VIEW_ALL READ                Method Writes Node Plain "files" => Files::Read;
        GET "files/download"|"files/download.json" VIEW_ALL READ                Method Writes Node Plain "files" => Files::Download;
        GET "files/debug"|"files/debug.json"       ADMIN    get("/files/debug") Method Writes Node Plain "files" => Files::Debug;
    }
};

/// The Mesos routes that match no path below them.
pub(super) const MESOS_EXACT: &[Route] = routes! {
    identity => {
        GET "health"   PUBLIC OBSERVE Open Writes Both Plain "health"   => Endpoint::Health;
        GET "version"  PUBLIC OBSERVE Open Writes Both Plain "version"  => Endpoint::Version;
        GET "redirect" ANY    OBSERVE Open Writes Node Plain "redirect" => Endpoint::Redirect;
    }
};

/// The messages of v0 drivers, which authenticate with CRAM-MD5.
pub(super) const DRIVERS: &[Route] = routes! {
    identity => {
        POST "mesos.scheduler.Call"|"mesos.internal.**" ANY OBSERVE Open Handler Node  Plain "none" => Endpoint::Driver(Door::Node);
        POST "mesos.scheduler.Call"|"mesos.internal.**" ANY OBSERVE Open Handler Agent Plain "none" => Endpoint::Driver(Door::Agent);
    }
};

/// Marathon's routes. An id gets a leading slash, and the id of the root group is empty.
pub(super) const MARATHON: &[Route] = routes! {
    Endpoint::Marathon => {
        GET        "ping"                        ANY/ADMIN      READ Method Writes Node Masters "marathon" => Marathon::Ping;
        GET        "v2/info"                     VIEW/ADMIN     READ Method Writes Node Masters "marathon" => Marathon::Info;
        GET|DELETE "v2/leader"                   ANY/ADMIN      READ Method Writes Node Masters "marathon" => Marathon::Leader;
        GET        "v2/plugins"                  VIEW/ADMIN     READ Method Writes Node Masters "marathon" => Marathon::Plugins;
        GET        "v2/events"                   VIEW_ALL/ADMIN READ Method Writes Node Masters "marathon" => Marathon::Events;
        GET        "v2/tasks"                    VIEW/DEPLOY    READ Method Writes Node Masters "marathon" => Marathon::Tasks;
        POST       "v2/tasks/delete"             VIEW/DEPLOY    READ Method Writes Node Masters "marathon" => Marathon::TasksDelete;
        GET        "v2/deployments"              VIEW/DEPLOY    READ Method Writes Node Masters "marathon" => Marathon::Deployments;
        DELETE     "v2/deployments/{deployment}" VIEW/DEPLOY    READ Method Writes Node Masters "marathon" deployment => Marathon::Deployment(deployment);
        GET        "v2/queue"                    VIEW/DEPLOY    READ Method Writes Node Masters "marathon" => Marathon::Queue;
        DELETE     "v2/queue/{app..}/delay"      VIEW/DEPLOY    READ Method Writes Node Masters "marathon" app => Marathon::QueueDelay(app);
    }
    Endpoint::Marathon => {
        GET|POST|PUT|PATCH   "v2/apps"                            VIEW/DEPLOY READ Method Writes Node Masters "marathon" => Marathon::Apps;
        GET                  "v2/apps/{group..}/*"                VIEW/DEPLOY READ Method Writes Node Masters "marathon" group => Marathon::AppsBelow(group);
        POST                 "v2/apps/{app..}/restart"            VIEW/DEPLOY READ Method Writes Node Masters "marathon" app => Marathon::Restart(app);
        GET|DELETE           "v2/apps/{app..}/tasks"              VIEW/DEPLOY READ Method Writes Node Masters "marathon" app => Marathon::AppTasks(app);
        DELETE               "v2/apps/{app..}/tasks/{task}"       VIEW/DEPLOY READ Method Writes Node Masters "marathon" app task => Marathon::AppTask(app, task);
        GET                  "v2/apps/{app..}/versions"           VIEW/DEPLOY READ Method Writes Node Masters "marathon" app => Marathon::Versions(app);
        GET                  "v2/apps/{app..}/versions/{version}" VIEW/DEPLOY READ Method Writes Node Masters "marathon" app version => Marathon::Version(app, version);
        GET                  "v2/apps/*"                          VIEW/DEPLOY READ Method Writes Node Masters "marathon" => Marathon::AppsBelow("/".to_owned());
        GET|PUT|PATCH|DELETE "v2/apps/{app..}"                    VIEW/DEPLOY READ Method Writes Node Masters "marathon" app => Marathon::App(app);
    }
    Endpoint::Marathon => {
        GET                 "v2/groups/{group..}/apps"|"v2/groups/apps"         VIEW/DEPLOY READ Method Writes Node Masters "marathon" group => Marathon::GroupApps(group);
        GET                 "v2/groups/{group..}/versions"|"v2/groups/versions" VIEW/DEPLOY READ Method Writes Node Masters "marathon" group => Marathon::GroupVersions(group);
        GET|PUT             "v2/groups/{group..}/versions/{version}"            VIEW/DEPLOY READ Method Writes Node Masters "marathon" group version => Marathon::GroupVersion(group, version);
        GET|PUT             "v2/groups/versions/{version}"                      VIEW/DEPLOY READ Method Writes Node Masters "marathon" version => Marathon::GroupVersion(String::new(), version);
        GET|POST|PUT|DELETE "v2/groups"|"v2/groups/{group..}"                   VIEW/DEPLOY READ Method Writes Node Masters "marathon" group => Marathon::Group(group);
    }
    |it| Endpoint::Marathon(Marathon::Pods(it)) => {
        GET|POST       "v2/pods"                                 VIEW/DEPLOY READ Method Writes Node Masters "marathon" => Pods::All;
        GET            "v2/pods/::status"                        VIEW/DEPLOY READ Method Writes Node Masters "marathon" => Pods::Statuses;
        GET            "v2/pods/{pod..}::status"                 VIEW/DEPLOY READ Method Writes Node Masters "marathon" pod => Pods::Status(pod);
        GET            "v2/pods/{pod..}::versions"               VIEW/DEPLOY READ Method Writes Node Masters "marathon" pod => Pods::Versions(pod);
        GET            "v2/pods/{pod..}::versions/{version..}"   VIEW/DEPLOY READ Method Writes Node Masters "marathon" pod version => Pods::Version(pod, version);
        DELETE         "v2/pods/{pod..}::instances"              VIEW/DEPLOY READ Method Writes Node Masters "marathon" pod => Pods::Instances(pod);
        DELETE         "v2/pods/{pod..}::instances/{instance..}" VIEW/DEPLOY READ Method Writes Node Masters "marathon" pod instance => Pods::Instance(pod, instance);
        POST           "v2/pods/{pod..}::restart"                VIEW/DEPLOY READ Method Writes Node Masters "marathon" pod => Pods::Restart(pod);
        POST           "v2/pods/{pod..}::scale"                  VIEW/DEPLOY READ Method Writes Node Masters "marathon" pod => Pods::Scale(pod);
        GET|PUT|DELETE "v2/pods/{pod..}"                         VIEW/DEPLOY READ Method Writes Node Masters "marathon" pod => Pods::One(pod);
    }
};

/// The routes of Chronos 3. Those of Chronos 2 are the same without `v1/`.
pub(super) const CHRONOS: &[Route] = routes! {
    |it| Endpoint::Chronos((Dialect::Three, it)) => {
        GET            "v1/scheduler/jobs"                           VIEW/DEPLOY         READ Method Writes Node Masters "chronos" => Chronos::Jobs;
        GET            "v1/scheduler/jobs/search"                    VIEW/DEPLOY         READ Method Writes Node Masters "chronos" => Chronos::Search;
        GET            "v1/scheduler/jobs/summary"                   VIEW/DEPLOY         READ Method Writes Node Masters "chronos" => Chronos::Summary;
        GET|PUT|DELETE "v1/scheduler/job/{job}"                      VIEW/DEPLOY         READ Method Writes Node Masters "chronos" job => Chronos::Job(job);
        GET            "v1/scheduler/job/stat/{job}"                 VIEW/DEPLOY         READ Method Writes Node Masters "chronos" job => Chronos::Statistics(job);
        PUT            "v1/scheduler/job/success/{job}"              VIEW/DEPLOY         READ Method Writes Node Masters "chronos" job => Chronos::Succeed(job);
        GET            "v1/scheduler/stats/{figure}"                 VIEW/DEPLOY         READ Method Writes Node Masters "chronos" figure => Chronos::Figure(figure);
        GET            "v1/scheduler/graph/dot"                      VIEW_ALL/DEPLOY_ALL READ Method Writes Node Masters "chronos" => Chronos::Dot;
        GET            "v1/scheduler/graph/csv"                      VIEW_ALL/DEPLOY_ALL READ Method Writes Node Masters "chronos" => Chronos::Csv;
        POST|PUT       "v1/scheduler/iso8601"                        VIEW/DEPLOY         READ Method Writes Node Masters "chronos" => Chronos::Write;
        POST|PUT       "v1/scheduler/dependency"                     VIEW/DEPLOY         READ Method Writes Node Masters "chronos" => Chronos::Depend;
        DELETE         "v1/scheduler/task/kill/{job}"                VIEW/DEPLOY         READ Method Writes Node Masters "chronos" job => Chronos::Kill(job);
        DELETE         "v1/scheduler/task/all"                       VIEW_ALL/DEPLOY_ALL READ Method Writes Node Masters "chronos" => Chronos::KillAll;
        PUT            "v1/scheduler/task/{task}"                    VIEW/DEPLOY         READ Method Writes Node Masters "chronos" task => Chronos::Finish(task);
        POST           "v1/scheduler/job/{job}/task/{task}/progress" VIEW/DEPLOY         READ Method Writes Node Masters "chronos" job task => Chronos::Progress(job, task);
        GET            "v1/scheduler/leader"|"leader"                ANY/ADMIN           READ Method Writes Node Masters "chronos" => Chronos::Leader;
    }
};
