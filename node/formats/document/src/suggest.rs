//! Finds the known key that an unknown key most likely stands for.

/// Names that other systems use for the same setting.
const SYNONYMS: &[&str] = &[
    "mem memory ram",
    "cpus cpu cores",
    "cmd command exec run script entrypoint",
    "args arguments argv",
    "instances scaling replicas count",
    "env environment environmentVariables",
    "user runAsUser",
    "schedule cron crontab every interval when at",
    "scheduleTimeZone timezone tz zone",
    "maxCompletionTime timeout",
    "parents dependencies dependsOn after needs",
    "container image docker",
    "destPath outputFile output_file",
    "fetch artifacts",
    "forcePullImage forcePull force",
];

/// The key in `known` that is a synonym of `unknown`, or else differs from it by a typo.
pub fn nearest<'a>(unknown: &str, known: &[&'a str]) -> Option<&'a str> {
    let plain = |key: &str| key.to_lowercase().replace(['-', '_', ' '], "");
    let unknown = plain(unknown);
    let groups = SYNONYMS.iter().map(|group| group.split(' '));
    let mut synonyms = groups
        .filter(|group| group.clone().any(|key| plain(key) == unknown))
        .flatten();
    let synonym = synonyms.find_map(|key| known.iter().find(|own| **own == key));
    let typo = || {
        let distances = known.iter().filter_map(|key| {
            let own = plain(key);
            let most = 1 + own.len() / 6;
            // A unit is easy to leave out: `interval` for `intervalSeconds`.
            let distance = match own.strip_suffix("seconds") == Some(&unknown) {
                true => 0,
                false if own.len().abs_diff(unknown.len()) > most => return None,
                false => strsim::osa_distance(&unknown, &own),
            };
            (distance <= most).then_some((distance, key))
        });
        distances.min().map(|(_, key)| key)
    };
    synonym.or_else(typo).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_and_synonyms_have_a_suggestion() {
        let known = ["mem", "schedule", "healthChecks", "timeoutSeconds"];
        for (unknown, expected) in [
            ("Memory", Some("mem")),
            ("shcedul", Some("schedule")),
            ("health_check", Some("healthChecks")),
            ("timeout", Some("timeoutSeconds")),
            ("team", None),
        ] {
            assert_eq!(nearest(unknown, &known), expected, "{unknown}");
        }
    }
}
