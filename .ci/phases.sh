# shellcheck shell=bash
# Timed phases and their summary table. Sourced by .ci/run and .ci/long, which set $scratch.

: "${scratch:?}"
: >"$scratch/phases"

minutes() {
  printf '%d:%02d' $(($1 / 60)) $(($1 % 60))
}

# phase TITLE COMMAND...
# Runs the command and records its result and time. A failure does not stop the caller, so one run
# reports every failure. The command runs in a subshell that stops at its first error.
phase() {
  local title=$1 start=$SECONDS result=ok
  shift
  echo "== $title"
  set +e
  (
    set -e
    "$@"
  )
  # shellcheck disable=SC2181 # Testing the subshell directly would switch off `set -e` inside it.
  [ $? -eq 0 ] || result=FAILED
  set -e
  local took
  took=$(minutes $((SECONDS - start)))
  echo "== $title: $result in $took"
  printf '%-22s %6s %6s  %s\n' "$title" "$(minutes "$start")" "$took" "$result" >>"$scratch/phases"
}

print_phases() {
  printf '\n%-22s %6s %6s  %s\n' phase start time result
  cat "$scratch/phases"
  printf '%-22s %6s %6s\n\n' total "" "$(minutes "$SECONDS")"
}

# Succeeds if the phase with this title, or without an argument any phase, has failed.
has_failed() {
  grep -q "^${1:-}.* FAILED$" "$scratch/phases"
}
