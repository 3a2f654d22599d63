# shellcheck shell=bash
# Assertions for the scripts in this directory.

fail() {
  echo "FAIL $*" >&2
  exit 1
}

# expect WHAT EXPECTED COMMAND...: the command succeeds, and its output contains EXPECTED.
expect() {
  local what=$1 expected=$2 output
  shift 2
  output=$("$@" 2>&1) || fail "$what: exit code $?: $output"
  [[ $output == *"$expected"* ]] || fail "$what: expected \`$expected\` in: $output"
  echo "ok $what"
}

# eventually WHAT EXPECTED COMMAND...: the same, within two minutes.
eventually() {
  local deadline=$((SECONDS + 120))
  while [ "$SECONDS" -lt "$deadline" ]; do
    (expect "$@") 2>/dev/null && return
    sleep 0.5
  done
  expect "$@"
}
