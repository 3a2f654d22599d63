# shellcheck shell=bash
# The results of .ci/long, which sources this file after .ci/phases.sh.
#
# Each commit has a log in $state/results. Its tab-separated columns are the phase, the settings, the result, the
# duration and the date. The last line with the same phase and settings counts.

: "${state:?}" "${scratch:?}"

# Prints what can change a result, apart from the commit. Tests skip themselves without root.
settings() {
  local name
  printf 'uid=%s' "$EUID"
  for name in "${!SHOAL_@}" "${!PYTEST_@}" RUSTC RUSTFLAGS; do
    [[ -n ${!name:-} && $name != SHOAL_LONG_DIR && $name != SHOAL_TOKEN ]] || continue
    if [[ $name == *_BIN && -f ${!name} ]]; then
      printf ' %s=cksum:%s' "$name" "$(cksum <"${!name}" | cut -d ' ' -f 1)"
    else
      printf ' %s=%q' "$name" "${!name}"
    fi
  done
}

# is_clean_at COMMIT
is_clean_at() {
  [ "$(git rev-parse HEAD)" = "$1" ] && [ -z "$(git status --porcelain)" ]
}

# record COMMIT PHASE SETTINGS RESULT DURATION
record() {
  mkdir -p "$state/results"
  printf '%s\t%s\t%s\t%s\t%s\n' "${@:2}" "$(date -u +%FT%RZ)" >>"$state/results/$1"
}

# results_of COMMIT PHASE: the lines that count.
results_of() {
  [ ! -e "$state/results/$1" ] || tac "$state/results/$1" | awk -F '\t' -v phase="$2" '$1 == phase && !seen[$2]++'
}

# has_passed PHASE: whether it has passed with the current files and settings.
has_passed() {
  local commit
  commit=$(git rev-parse HEAD)
  is_clean_at "$commit" && [[ $(results_of "$commit" "$1") == *$'\t'"$(settings)"$'\tok\t'* ]]
}

mark_success() {
  "$@"
  touch "$scratch/succeeded"
}

# recorded_phase PHASE COMMAND...
recorded_phase() {
  local commit settings result=FAILED start=$SECONDS
  commit=$(git rev-parse HEAD)
  settings=$(settings)
  is_clean_at "$commit" || settings+=" (uncommitted changes)"
  record "$commit" "$1" "$settings" unfinished -
  rm -f "$scratch/succeeded"
  phase "$1" mark_success "${@:2}"
  if [ -e "$scratch/succeeded" ]; then
    result=ok
    is_clean_at "$commit" || result="ok, dirty"
  fi
  record "$commit" "$1" "$settings" "$result" "$(minutes $((SECONDS - start)))"
}

# print_results COMMIT PHASE...
print_results() {
  local commit name lines
  commit=$(git rev-parse --verify "$1^{commit}")
  echo "results of $commit"
  for name in "${@:2}"; do
    lines=$(results_of "$commit" "$name")
    awk -F '\t' '{ printf "%-13s %-10s %6s  %s  %s\n", $1, $3, $4, $5, $2 }' <<<"${lines:-$name$'\t\t'not run}"
  done
}
