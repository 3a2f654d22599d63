//! The keys and types of a job, for checking the files that people write. The HTTP routes do not
//! use it: like Chronos, they replace what they cannot read with a default. Source: Chronos.

use shoal_document::{Schema, Type};

use crate::job::AS_WRITTEN;

/// Paths by type. In a path, `*` stands for every element or key.
const PATHS: &[(Type, &str)] = &[
    (
        Type::String,
        "name command executor executorFlags taskInfoData owner ownerName description runAsUser
         schedule scheduleTimeZone lastSuccess lastError parents/* arguments/* uris/* constraints/*/*
         fetch/*/uri fetch/*/output_file secrets/*/source
         environmentVariables/*/name environmentVariables/*/value environmentVariables/*/secret
         container/type container/image container/network container/networkName
         container/parameters/*/key container/parameters/*/value
         container/volumes/*/hostPath container/volumes/*/containerPath container/volumes/*/mode
         container/volumes/*/secret container/networkInfos/*/name container/networkInfos/*/protocol
         container/networkInfos/*/labels/*/key container/networkInfos/*/labels/*/value
         container/networkInfos/*/portMappings/*/protocol",
    ),
    (
        Type::Boolean,
        "shell disabled softError dataProcessingJobType highPriority concurrent async
         fetch/*/executable fetch/*/cache fetch/*/extract container/forcePullImage",
    ),
    (
        Type::Count,
        "retries successCount errorCount errorsSinceLastSuccess
         container/networkInfos/*/portMappings/*/hostPort container/networkInfos/*/portMappings/*/containerPort",
    ),
    (Type::Number, "retryFactor"),
    (Type::Cpus, "cpus"),
    (Type::Megabytes, "mem disk"),
    (Type::Seconds, "maxCompletionTime"),
    (
        Type::List,
        "parents arguments uris constraints constraints/* fetch environmentVariables container/parameters
         container/volumes container/networkInfos container/networkInfos/*/labels
         container/networkInfos/*/portMappings",
    ),
    (
        Type::Object,
        "fetch/* secrets secrets/* environmentVariables/* container container/parameters/* container/volumes/*
         container/volumes/*/external container/networkInfos/* container/networkInfos/*/labels/*
         container/networkInfos/*/portMappings/*",
    ),
    (Type::Any, "notify"),
];

/// The schema of a job.
pub fn schema() -> Schema {
    let written = AS_WRITTEN.into_iter().map(|key| (key, Type::String));
    let others = PATHS.iter().flat_map(|(expected, paths)| {
        let paths = paths.split_whitespace();
        paths.map(|path| (path, *expected))
    });
    let all = written.chain(others);
    all.map(|(path, expected)| (format!("/{path}"), expected))
        .collect()
}
