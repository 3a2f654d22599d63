//! Examples of every command: shown by `--help` and on the manual pages, and each one a test.

use clap::Command;

/// A command, and what its help shows. `MASTER`, `TASK` and the like are for the reader to replace.
const EXAMPLES: &[(&[&str], &[&str])] = &[
    (
        &["node"],
        &[
            "shoal node --name a --roles master,agent --data /var/lib/shoal --bootstrap-expect 1 \
             --gossip-key-file /etc/shoal/gossip-key",
            "shoal node --name b --roles agent --join 10.0.0.1:7946 --insecure \
             --gossip-key-file /etc/shoal/gossip-key",
            "shoal node --name c --join 127.0.0.1:7946 --gossip 127.0.0.9:7946 --http 127.0.0.9:5050 \
             --gossip-key-file .shoal/dev-5050/gossip-key",
        ],
    ),
    (
        &["chaos", "inject"],
        &[
            "shoal chaos inject pause tasks --service web --duration 20s",
            "shoal chaos inject outage agents --group-by rack --dry-run",
            "shoal chaos inject partition sites --site shop-17 --peers masters --override-limit",
        ],
    ),
    (&["lock"], &["shoal lock migration -- ./migrate.sh"]),
    (
        &["import", "zookeeper"],
        &["shoal import zookeeper 10.0.0.7:2181 --dry-run"],
    ),
    (&["chaos", "list"], &["shoal chaos list"]),
    (
        &["chaos", "halt"],
        &["shoal chaos halt", "shoal chaos halt --data /var/lib/shoal"],
    ),
    (
        &["chaos", "run"],
        &[
            "shoal chaos run --builtin lose-agent --service web",
            "shoal chaos run experiment.toml --junit report.xml",
        ],
    ),
    (&["chaos", "builtins"], &["shoal chaos builtins"]),
    (
        &["chaos", "reports"],
        &["shoal chaos reports", "shoal chaos reports 3"],
    ),
    (&["site", "clear"], &["shoal site clear till/shop-17"]),
    (&["site", "list"], &["shoal site list"]),
    (&["site", "set"], &["shoal site set shop --bandwidth 1MiB"]),
    (
        &["site", "status"],
        &[
            "shoal site status shop-17",
            "shoal site status --addr 192.168.1.10:5050",
        ],
    ),
    (
        &["login"],
        &[
            "shoal login prod --addr https://10.0.0.1:5050 --ca-file ca.pem",
            "shoal login",
            "shoal login --id-token-file id.jwt",
        ],
    ),
    (&["logout"], &["shoal logout"]),
    (&["context", "list"], &["shoal context list"]),
    (
        &["context", "show"],
        &[
            "shoal context show",
            "shoal context show --ca prod > ca.pem",
        ],
    ),
    (
        &["context", "add"],
        &[
            "shoal context add prod admin.toml",
            "shoal context add ci --addr https://10.0.0.1:5050 --ca-file ca.pem --token-file ci.token",
        ],
    ),
    (
        &["context", "use"],
        &["shoal context use prod", "shoal context use --none"],
    ),
    (&["context", "remove"], &["shoal context remove prod"]),
    (
        &["cluster", "init"],
        &[
            "shoal cluster init --ssh admin@host1 --release shoal-0.6.0",
            "shoal cluster init --bind 10.0.0.1",
            "shoal cluster init --bind 127.0.0.1 --dir m1 --foreground",
            "shoal cluster init --config /etc/shoal/m1.toml",
        ],
    ),
    (
        &["cluster", "join"],
        &[
            "shoal cluster join --ssh admin@host2,admin@host3 --roles master,agent --release shoal-0.6.0",
            "shoal cluster join --bind 10.0.0.2 TOKEN",
            "shoal cluster join --bind eth0 --roles master --token-file /run/join-token",
        ],
    ),
    (
        &["cluster", "token", "create"],
        &[
            "shoal cluster token create --site oslo --ttl 7d",
            "shoal cluster token create --roles master,agent --uses 1",
        ],
    ),
    (&["cluster", "token", "list"], &["shoal cluster token list"]),
    (
        &["cluster", "token", "revoke"],
        &["shoal cluster token revoke ID"],
    ),
    (&["keyring", "generate"], &["shoal keyring generate"]),
    (&["keyring", "list"], &["shoal keyring list"]),
    (&["keyring", "install"], &["shoal keyring install"]),
    (&["networks"], &["shoal networks"]),
    (&["networks", "list"], &["shoal networks list -o json"]),
    (&["networks", "agents"], &["shoal networks agents"]),
    (
        &["networks", "set-range"],
        &["shoal networks set-range 172.28.0.0/16"],
    ),
    (&["image", "load"], &["shoal image load shop.tar"]),
    (&["image", "list"], &["shoal image list"]),
    (&["image", "remove"], &["shoal image remove shop:1"]),
    (
        &["ingress", "enable"],
        &["shoal ingress enable --acme letsencrypt --acme-email ops@example.org"],
    ),
    (&["ingress", "disable"], &["shoal ingress disable"]),
    (&["ingress", "status"], &["shoal ingress status"]),
    (&["ingress", "ca"], &["shoal ingress ca > ca.pem"]),
    (
        &["ingress", "issuer", "set"],
        &["shoal ingress issuer set dns --acme letsencrypt --dns-zone example.org --dns-hook"],
    ),
    (
        &["ingress", "issuer", "remove"],
        &["shoal ingress issuer remove dns"],
    ),
    (
        &["ingress", "wildcard", "set"],
        &["shoal ingress wildcard set '*.example.org' --issuer dns --prefix /shop"],
    ),
    (
        &["ingress", "wildcard", "remove"],
        &["shoal ingress wildcard remove '*.example.org'"],
    ),
    (
        &["ingress", "renew"],
        &["shoal ingress renew shop.example.org"],
    ),
    (
        &["import", "compose"],
        &["shoal import compose compose.yaml > shop.toml"],
    ),
    (&["import", "aurora"], &["shoal import aurora job.json"]),
    (&["import", "serf"], &["shoal import serf /etc/serf"]),
    (&["team", "list"], &["shoal team list"]),
    (&["team", "remove"], &["shoal team remove /shop"]),
    (&["token", "list"], &["shoal token list"]),
    (&["token", "extend"], &["shoal token extend ci --ttl 365d"]),
    (&["token", "revoke"], &["shoal token revoke ci"]),
    (&["token", "whoami"], &["shoal token whoami"]),
    (&["cluster", "admin-token"], &["shoal cluster admin-token"]),
    (&["keyring", "use"], &["shoal keyring use ID"]),
    (&["keyring", "remove"], &["shoal keyring remove ID"]),
    (&["cluster", "status"], &["shoal cluster status"]),
    (&["cluster", "nodes"], &["shoal cluster nodes"]),
    (&["cluster", "evict"], &["shoal cluster evict NODE"]),
    (&["cluster", "rotate-ca"], &["shoal cluster rotate-ca"]),
    (
        &["cluster", "rotate-gossip-key"],
        &["shoal cluster rotate-gossip-key"],
    ),
    (&["cluster", "enforce"], &["shoal cluster enforce"]),
    (
        &["cluster", "confine-images"],
        &["shoal cluster confine-images on"],
    ),
    (&["cluster", "backups"], &["shoal cluster backups"]),
    (
        &["cluster", "restore"],
        &["shoal cluster restore shoal.backup --recovery-key recovery.key"],
    ),
    (
        &["dev"],
        &[
            "shoal dev",
            "shoal dev --demo",
            "shoal dev --masters 3 --agents 3",
            "shoal dev --sites 2",
        ],
    ),
    (&["dev", "cut"], &["shoal dev cut site-1"]),
    (
        &["dev", "heal"],
        &["shoal dev heal", "shoal dev heal site-1"],
    ),
    (&["dev", "kill"], &["shoal dev kill site-1-a"]),
    (&["dev", "start"], &["shoal dev start site-1-a"]),
    (
        &["members"],
        &[
            "shoal members --status failed",
            "shoal members --tag db=mongo -o json",
            "shoal members --role member --detailed",
        ],
    ),
    (&["join"], &["shoal join 10.0.0.1:7946 10.0.0.2:7946"]),
    (&["leave"], &["shoal leave --addr 10.0.0.3:5050"]),
    (
        &["force-leave"],
        &["shoal force-leave NODE", "shoal force-leave --prune NODE"],
    ),
    (
        &["tags"],
        &["shoal tags", "shoal tags --set db=mongo --delete rack"],
    ),
    (
        &["event"],
        &["shoal event deploy 1.4.2", "shoal event --coalesce reload"],
    ),
    (
        &["query"],
        &[
            "shoal query uptime",
            "shoal query --tag db=mongo --timeout 5 -o json dump-status",
        ],
    ),
    (&["reachability"], &["shoal reachability --timeout 5"]),
    (
        &["rtt"],
        &["shoal rtt NODE", "shoal rtt NODE OTHER -o json"],
    ),
    (
        &["monitor"],
        &[
            "shoal monitor",
            "shoal monitor --log-level warn,gossip=debug",
            "shoal monitor --log-level off -o json",
        ],
    ),
    (&["info"], &["shoal info --addr 10.0.0.3:5050"]),
    (&["leader"], &["shoal leader -o json"]),
    (
        &["tasks"],
        &[
            "shoal tasks",
            "shoal tasks --all web",
            "shoal tasks --framework FRAMEWORK --state running",
            "shoal tasks --agent AGENT --all -o json",
        ],
    ),
    (&["offers"], &["shoal offers --agent AGENT"]),
    (
        &["agents"],
        &[
            "shoal agents",
            "shoal agents --gone",
            "shoal agents --end-wait --dry-run",
        ],
    ),
    (&["frameworks"], &["shoal frameworks"]),
    (
        &["mesos-gateway"],
        &["shoal mesos-gateway --context toil.toml"],
    ),
    (
        &["run"],
        &[
            "shoal run -- echo hello",
            "shoal run --cpus 2 --mem 512 --count 10 --detach -- ./job --fast",
            "shoal run --image debian:12 -- cat /etc/os-release",
            "shoal run --rm shop/web -- ./manage.py migrate",
            "shoal run --lane quick --count 100 -- ./thumbnail",
        ],
    ),
    (
        &["logs"],
        &[
            "shoal logs -f web",
            "shoal logs --tail 20 web:1",
            "shoal logs --stderr --since 10m TASK",
        ],
    ),
    (
        &["port-forward"],
        &[
            "shoal port-forward web http",
            "shoal port-forward db:1 15432:5432",
        ],
    ),
    (
        &["exec"],
        &[
            "shoal exec -it web sh",
            "shoal exec web:1 -- cat /proc/self/status",
            "shoal exec -it --host shop-17-a bash",
            "shoal exec -i FRAMEWORK/TASK -- tar -x < files.tar",
        ],
    ),
    (&["cp"], &["shoal cp a.sql db:/tmp", "shoal cp db:1:/etc ."]),
    (&["fs", "ls"], &["shoal fs ls web", "shoal fs ls TASK logs"]),
    (&["fs", "cat"], &["shoal fs cat web:1 logs/app.log"]),
    (
        &["fs", "get"],
        &["shoal fs get TASK logs", "shoal fs get TASK core /tmp/core"],
    ),
    (&["stats"], &["shoal stats web:1"]),
    (
        &["top"],
        &[
            "shoal top",
            "shoal top --sort mem --once",
            "shoal top --history 7d --agent a1",
            "shoal top --history 2h --service web",
        ],
    ),
    (
        &["kill"],
        &["shoal kill --grace 30 TASK", "shoal kill FRAMEWORK/TASK"],
    ),
    (
        &["explain"],
        &["shoal explain web", "shoal explain FRAMEWORK/TASK -o json"],
    ),
    (&["why"], &["shoal why web", "shoal why TASK -o json"]),
    (&["status"], &["shoal status", "shoal status web"]),
    (&["roles"], &["shoal roles"]),
    (&["weights"], &["shoal weights"]),
    (&["weights", "set"], &["shoal weights set ROLE 2.5"]),
    (&["quota"], &["shoal quota -o json"]),
    (
        &["quota", "set"],
        &[
            "shoal quota set ROLE --limit 'cpus:8;mem:16384'",
            "shoal quota set ROLE --guarantee cpus:4 --limit cpus:8 --force",
        ],
    ),
    (&["quota", "remove"], &["shoal quota remove ROLE"]),
    (
        &["drain"],
        &[
            "shoal drain AGENT",
            "shoal drain --safe --wait AGENT",
            "shoal drain --deadline 30m AGENT",
            "shoal drain --status AGENT",
            "shoal drain --wait --timeout 600 --grace 30 AGENT",
            "shoal drain --mark-gone --yes AGENT",
            "shoal drain --keep-tasks AGENT",
        ],
    ),
    (&["undrain"], &["shoal undrain AGENT"]),
    (&["cordon"], &["shoal cordon AGENT"]),
    (&["uncordon"], &["shoal uncordon AGENT"]),
    (
        &["rebalance"],
        &[
            "shoal rebalance --dry-run",
            "shoal rebalance --wait SERVICE",
        ],
    ),
    (&["gone"], &["shoal gone AGENT", "shoal gone --yes AGENT"]),
    (
        &["maintenance", "list"],
        &["shoal maintenance list", "shoal maintenance list -o json"],
    ),
    (
        &["maintenance", "schedule"],
        &[
            "shoal maintenance schedule AGENT",
            "shoal maintenance schedule --in 3600 --for 7200 10.0.0.3",
        ],
    ),
    (
        &["maintenance", "cancel"],
        &["shoal maintenance cancel AGENT"],
    ),
    (&["maintenance", "down"], &["shoal maintenance down AGENT"]),
    (&["maintenance", "up"], &["shoal maintenance up AGENT"]),
    (&["jobs"], &["shoal jobs", "shoal jobs -o json"]),
    (
        &["job", "show"],
        &["shoal job show backup", "shoal job show backup -o json"],
    ),
    (
        &["job", "run"],
        &[
            "shoal job run backup",
            "shoal job run restore --param target=staging --wait",
            "shoal job run backup -- --only 'My Documents'",
            "shoal job run --shell backup '$HOME/*.db'",
        ],
    ),
    (&["job", "list"], &["shoal job list"]),
    (&["job", "kill"], &["shoal job kill backup"]),
    (&["job", "remove"], &["shoal job remove backup"]),
    (
        &["job", "history"],
        &[
            "shoal job history backup",
            "shoal job history --tail backup",
        ],
    ),
    (
        &["job", "next"],
        &["shoal job next backup", "shoal job next backup 100"],
    ),
    (&["job", "enable"], &["shoal job enable backup"]),
    (&["job", "disable"], &["shoal job disable backup"]),
    (
        &["job", "rerun"],
        &[
            "shoal job rerun backup",
            "shoal job rerun backup --due 2026-01-31T13:00:00Z",
        ],
    ),
    (
        &["job", "backfill"],
        &["shoal job backfill backup --from 2026-01-01 --to 2026-01-31"],
    ),
    (
        &["job", "graph"],
        &[
            "shoal job graph",
            "shoal job graph --form dot",
            "shoal job graph -o json",
        ],
    ),
    (
        &["import", "chronos"],
        &[
            "shoal import chronos --dry-run jobs.json",
            "shoal import chronos http://10.0.0.7:4400",
        ],
    ),
    (&["job", "pause"], &["shoal job pause"]),
    (&["job", "resume"], &["shoal job resume"]),
    (
        &["import", "marathon"],
        &[
            "shoal import marathon --dry-run groups.json",
            "shoal import marathon http://10.0.0.7:8080",
        ],
    ),
    (
        &["apply"],
        &[
            "shoal apply --wait web.toml",
            "shoal apply --var tag=1.27 --var-file prod.toml web.toml",
            "shoal apply --strict deploy/",
            "shoal apply --canaries 1,25% web.toml",
        ],
    ),
    (&["init"], &["shoal init", "shoal init web.toml"]),
    (&["validate"], &["shoal validate web.toml"]),
    (&["schema"], &["shoal schema > shoal.schema.json"]),
    (
        &["plan"],
        &["shoal plan web.json", "shoal plan --strict - < web.yaml"],
    ),
    (&["services"], &["shoal services", "shoal services -o json"]),
    (&["scale"], &["shoal scale --wait /shop/web 5"]),
    (&["restart"], &["shoal restart /shop/web"]),
    (&["suspend"], &["shoal suspend /shop/web"]),
    (&["stop"], &["shoal stop /shop/web"]),
    (&["history"], &["shoal history /shop/web"]),
    (
        &["rollback"],
        &[
            "shoal rollback --wait /shop/web",
            "shoal rollback /shop/web 3",
        ],
    ),
    (&["diff"], &["shoal diff /shop/web", "shoal diff shop.toml"]),
    (
        &["deployments"],
        &["shoal deployments", "shoal deployments --ended"],
    ),
    (
        &["get"],
        &[
            "shoal get web",
            "shoal get > cluster.toml",
            "shoal get web backup -o json",
        ],
    ),
    (&["pause"], &["shoal pause /shop/web"]),
    (&["promote"], &["shoal promote /shop/web"]),
    (&["resume"], &["shoal resume /shop/web"]),
    (
        &["teardown"],
        &["shoal teardown FRAMEWORK", "shoal teardown --yes FRAMEWORK"],
    ),
    (
        &["reserve"],
        &["shoal reserve --role web AGENT 'cpus:2;mem:512;disk:1000'"],
    ),
    (
        &["unreserve"],
        &["shoal unreserve --role web AGENT disk:1000"],
    ),
    (
        &["volumes", "move"],
        &[
            "shoal volumes move db --to agent2",
            "shoal volumes move db --cancel",
        ],
    ),
    (
        &["volumes", "acknowledge"],
        &["shoal volumes acknowledge db"],
    ),
    (&["volumes", "moves"], &["shoal volumes moves db"]),
    (&["volumes", "snapshot"], &["shoal volumes snapshot db"]),
    (&["volumes", "snapshots"], &["shoal volumes snapshots db"]),
    (
        &["volumes", "delete-snapshot"],
        &["shoal volumes delete-snapshot 5f0c1d9e77ab"],
    ),
    (
        &["volumes", "restore-points"],
        &["shoal volumes restore-points shop"],
    ),
    (
        &["volumes", "restore"],
        &[
            "shoal volumes restore db",
            "shoal volumes restore db --at 2h --yes",
            "shoal volumes restore db --at 24h --into db-yesterday",
        ],
    ),
    (
        &["volumes", "files"],
        &[
            "shoal volumes files db --at 24h",
            "shoal volumes files db etc/app.conf --to old",
        ],
    ),
    (&["volumes", "export"], &["shoal volumes export db db.tar"]),
    (&["volumes", "import"], &["shoal volumes import db db.tar"]),
    (&["volumes", "list"], &["shoal volumes list -o json"]),
    (
        &["volumes", "remove"],
        &["shoal volumes remove shop/pgdata"],
    ),
    (
        &["volumes", "create"],
        &["shoal volumes create --role web --size 500 AGENT VOLUME"],
    ),
    (
        &["volumes", "destroy"],
        &["shoal volumes destroy AGENT VOLUME"],
    ),
    (
        &["audit"],
        &[
            "shoal audit --since 1h --refused",
            "shoal audit --node agent-3 -o json",
            "shoal audit --verify",
        ],
    ),
    (
        &["secret", "set"],
        &[
            "shoal secret set /shop/db",
            "shoal secret set /shop/tls.key --file server.key",
        ],
    ),
    (
        &["secret", "get"],
        &[
            "shoal secret get /shop/db",
            "shoal secret get /shop/db --version 2",
        ],
    ),
    (&["secret", "list"], &["shoal secret list /shop"]),
    (&["secret", "delete"], &["shoal secret delete /shop/db"]),
    (&["lanes"], &["shoal lanes", "shoal lanes -o json"]),
    (&["lane", "delete"], &["shoal lane delete quick"]),
    (
        &["trash", "list"],
        &["shoal trash list", "shoal trash list --service /db -o json"],
    ),
    (
        &["trash", "restore"],
        &[
            "shoal trash restore 5f0c1d9e77ab",
            "shoal trash restore 5f0c1d9e77ab --service /db-copy --index 0",
            "shoal trash restore 5f0c1d9e77ab --to ./db-data",
        ],
    ),
    (
        &["trash", "purge"],
        &[
            "shoal trash purge 5f0c1d9e77ab",
            "shoal trash purge --service /db --yes",
        ],
    ),
    (
        &["events"],
        &[
            "shoal events",
            "shoal events -f --type task_status -o json",
            "shoal events --from 1042.3 --framework FRAMEWORK",
        ],
    ),
    (&["quorum", "list"], &["shoal quorum list"]),
    (
        &["quorum", "remove"],
        &[
            "shoal quorum remove MASTER",
            "shoal quorum remove --yes MASTER",
        ],
    ),
    (
        &["quorum", "recover"],
        &["shoal quorum recover /var/lib/shoal"],
    ),
    (&["backup"], &["shoal backup /backups/shoal-1"]),
    (&["upgrade", "apply"], &["shoal upgrade apply shoal --wait"]),
    (&["upgrade", "wait"], &["shoal upgrade wait --timeout 1h"]),
    (&["upgrade", "cancel"], &["shoal upgrade cancel"]),
    (&["upgrade", "status"], &["shoal upgrade status"]),
    (
        &["upgrade", "finalize"],
        &[
            "shoal upgrade finalize",
            "shoal upgrade finalize --backup /backups/shoal-1",
        ],
    ),
    (&["version"], &["shoal version", "shoal version -o json"]),
    (
        &["restore"],
        &["shoal restore /backups/shoal-1 --data /var/lib/shoal"],
    ),
    (&["reset"], &["shoal reset /var/lib/shoal"]),
    (
        &["inspect"],
        &[
            "shoal inspect /var/lib/shoal",
            "shoal inspect --entries 100..120 -o json /var/lib/shoal/master",
            "shoal inspect shoal.backup --recovery-key recovery.key",
        ],
    ),
    (&["quorum", "reset"], &["shoal quorum reset /var/lib/shoal"]),
    (&["quorum", "promote"], &["shoal quorum promote MASTER"]),
    (
        &["quorum", "transfer"],
        &["shoal quorum transfer", "shoal quorum transfer MASTER"],
    ),
    (
        &["config", "check"],
        &["shoal config check /etc/shoal/node.toml"],
    ),
    (&["config", "show"], &["shoal config show --roles master"]),
    (&["config", "reference"], &["shoal config reference"]),
    (&["dashboards"], &["shoal dashboards --dir /tmp/dashboards"]),
    (&["doctor"], &["shoal doctor --data /var/lib/shoal"]),
    (
        &["completions"],
        &[
            "shoal completions bash > /etc/bash_completion.d/shoal",
            "shoal completions zsh > ~/.zfunc/_shoal",
            "shoal completions fish > ~/.config/fish/completions/shoal.fish",
        ],
    ),
    (&["man"], &["shoal man --dir /usr/local/share/man/man1"]),
    (&["bench", "ledger"], &["shoal bench ledger --duration 10"]),
    (&["bench", "launch"], &["shoal bench launch --tasks 50"]),
    (
        &["bench", "tasks"],
        &[
            "shoal bench tasks -o json",
            "shoal bench tasks --isolation posix",
        ],
    ),
    (&["bench", "lanes"], &["shoal bench lanes --rounds 1"]),
    (&["bench", "starts"], &["shoal bench starts --rounds 50"]),
    (&["bench", "agent"], &["shoal bench agent --tasks 200"]),
    (&["bench", "cycles"], &["shoal bench cycles --tasks 1000"]),
    (
        &["bench", "failover"],
        &["shoal bench failover --rounds 5 --stops 3"],
    ),
    (
        &["bench", "elections"],
        &["shoal bench elections --duration 60"],
    ),
    (&["bench", "idle"], &["shoal bench idle --duration 300"]),
    (
        &["bench", "footprint"],
        &["shoal bench footprint --duration 40"],
    ),
    (
        &["bench", "jobs"],
        &[
            "shoal bench jobs",
            "shoal bench jobs --schedules 30000 --rate 100 --duration 300",
        ],
    ),
    (
        &["bench", "allocator"],
        &["shoal bench allocator --agents 1000"],
    ),
    (
        &["bench", "memory"],
        &["shoal bench memory --agents 1000 --tasks 10000"],
    ),
    (
        &["bench", "polling"],
        &["shoal bench polling --agents 1000 --tasks 10000 --clients 3"],
    ),
    (
        &["bench", "streams"],
        &["shoal bench streams --frameworks 100"],
    ),
    (
        &["bench", "services"],
        &["shoal bench services --rounds 10 --instances 100"],
    ),
    (
        &["bench", "restarts"],
        &["shoal bench restarts --instances 50 --kills 1"],
    ),
    (&["bench", "publish"], &["shoal bench publish --clients 16"]),
    (&["bench", "scale"], &["shoal bench scale --services 100"]),
    (&["bench", "sites"], &["shoal bench sites --sites 50"]),
    (&["bench", "apps"], &["shoal bench apps --apps 1000"]),
    (&["bench", "history"], &["shoal bench history --runs 5"]),
    (
        &["bench", "zookeeper"],
        &["shoal bench zookeeper --rounds 3"],
    ),
    (&["bench", "losses"], &["shoal bench losses --rounds 1"]),
    (
        &["bench", "takeovers"],
        &["shoal bench takeovers --rounds 5"],
    ),
    (
        &["bench", "sessions"],
        &["shoal bench sessions --agents 1000 --rounds 1"],
    ),
    (
        &["bench", "console"],
        &["shoal bench console --agents 1000 --tasks 10000 --keep"],
    ),
    (&["bench", "wire"], &["shoal bench wire --tasks 1"]),
    (
        &["bench", "listings"],
        &["shoal bench listings --tasks 10000 --agents 100"],
    ),
];

/// What the exit codes mean, below the examples.
pub const CODES: &str =
    "Exit codes: 0 success, 1 failure, 2 invalid usage, 3 no master is reachable, 4 not found.";
const RUN_CODES: &str = "Exit codes: the first non-zero exit code of a task; 128 plus the signal number if a signal killed it; 125 if \
 Shoal failed; 2 invalid usage.";
const EXEC_CODES: &str = "Exit codes: the command's exit code; 128 plus the signal number if a signal killed it; 125 if Shoal failed; 2 \
 invalid usage.";

/// Each command that has examples, with them.
pub fn all() -> impl Iterator<Item = &'static (&'static [&'static str], &'static [&'static str])> {
    EXAMPLES
        .iter()
        .chain(super::examples_kv::EXAMPLES)
        .chain(super::access::EXAMPLES)
        .chain(super::examples_backup::EXAMPLES)
        .chain(super::examples_machines::EXAMPLES)
}

/// Adds the examples of those commands that a tree has.
pub(crate) fn add(mut command: Command) -> Command {
    command = command.after_help(CODES);
    for (path, examples) in all() {
        let codes = match path {
            ["run"] => RUN_CODES,
            ["exec"] => EXEC_CODES,
            _ => CODES,
        };
        let text = format!("Examples:\n  {}\n\n{codes}", examples.join("\n  "));
        command = with(command, path, &text);
    }
    command
}

fn with(command: Command, path: &[&str], text: &str) -> Command {
    match path {
        [] => command.after_help(text.to_owned()),
        [first, ..] if command.find_subcommand(first).is_none() => command,
        [first, rest @ ..] => command.mut_subcommand(first, |inner| with(inner, rest, text)),
    }
}
