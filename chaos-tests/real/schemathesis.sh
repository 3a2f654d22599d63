#!/usr/bin/env bash
# Sends requests that schemathesis generates from the OpenAPI document to a master, and fails on a server error or on
# a response that the document does not describe. Needs root.
#
# Usage: schemathesis.sh SHOAL SCHEMATHESIS [FLAG OF `schemathesis run`]...
#
# The cluster has no agent, so it runs no generated command and fetches no generated URL. It has no notification
# channel and no Prometheus server either, and its network namespace has only loopback.
set -euo pipefail
if [ $$ -ne 1 ]; then
  exec unshare --net --pid --fork --mount-proc --kill-child "$0" "$@"
fi
shoal=$(realpath -e "$1") schemathesis=$(realpath -e "$2")
ip link set lo up
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cd "$scratch"
unset "${!SHOAL_@}"
export no_proxy='*' XDG_CONFIG_HOME=$scratch

excluded=(
  # It dials the addresses in its body.
  members/join
  # They can stop the node, or lock the test out.
  members/leave quorum/remove 'cluster/nodes/{node}/evict' cluster/rotate-ca 'tokens/{token}/revoke'
  # Their responses never end.
  events members/stream
)

mkfifo output
"$shoal" dev --agents 0 --tls --data data >output 2>log &
exec 3<output
grep -q '^api ' <&3 || { cat log && exit 1; }
export SHOAL_CONTEXT=data/admin.toml
# Schemathesis reuses the names that it finds in responses.
"$shoal" init
"$shoal" apply shoal.toml

setting() {
  python3 -c 'import sys, tomllib; print(tomllib.load(sys.stdin.buffer)[sys.argv[1]])' "$1" <"$SHOAL_CONTEXT"
}
setting ca >ca.pem

# The routes of lanes answer 503 if the parameter `node` names another node, so that the client tries the next address.
cat >schemathesis.toml <<'END'
[[operations]]
include-path-regex = "^/shoal/v1/lane"
checks.not_a_server_error.expected-statuses = ["2xx", "4xx", "503"]
END
cat >hooks.py <<'END'
import schemathesis

schemathesis.serializer.alias("application/x-tar", "application/octet-stream")
END

status=0
SCHEMATHESIS_HOOKS=hooks "$schemathesis" run https://127.0.0.1:5050/shoal/v1/openapi.json --tls-verify ca.pem \
  --header "Authorization: Bearer $(setting token)" --generation-with-security-parameters false \
  --checks not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance \
  "${excluded[@]/#/--exclude-path=/shoal/v1/}" --max-redirects 0 --request-timeout 30 \
  --suppress-health-check all --generation-database none --warnings off "${@:3}" || status=$?
# `shoal dev` restarts a node that crashes.
if grep -A 5 'panicked at' log; then status=1; fi
"$shoal" leader
exit "$status"
