#!/bin/bash
# Runs the processes in its arguments by the rules of Aurora's Thermos.
set -euo pipefail
n=0 task_max_failures=1 max_concurrency=0 finalization_wait=30 stopping=0 deadline=0 groups=()
for argument; do
    value=${argument#*=}
    case ${argument%%=*} in
    task_max_failures) task_max_failures=$value ;;
    max_concurrency) max_concurrency=$value ;;
    finalization_wait) finalization_wait=$value ;;
    process)
        name[++n]=$value state[n]=waiting after[n]=''
        daemon[n]=0 ephemeral[n]=0 final[n]=0 max_failures[n]=1 min_duration[n]=5
        ;;
    after) for i in "${!name[@]}"; do [[ ${name[i]} == "$value" ]] && after[n]+=" $i"; done ;;
    daemon) daemon[n]=1 ;;
    ephemeral) ephemeral[n]=1 ;;
    final) final[n]=1 ;;
    max_failures) max_failures[n]=$value ;;
    min_duration) min_duration[n]=$value ;;
    run) run[n]=$value ;;
    *) echo "unknown argument: $argument" >&2 && exit 2 ;;
    esac
done

# Runs process $1 until it has finished or failed. The result is in a file, because `read -t` can lose input.
supervise() {
    local failures=0 status
    while :; do
        bash -c "${run[$1]}" 9>&- && status=0 || status=$?
        ((status)) && echo "process ${name[$1]} failed with exit code $status" >&2
        ((status ? ++failures == max_failures[$1] : !daemon[$1])) && break
        sleep "${min_duration[$1]}"
    done
    echo "$((ephemeral[$1] ? 0 : status))" >".processes/$1" || kill $$
    echo >&9
}

# Runs the regular processes ($1 = 0) or the final ones ($1 = 1).
schedule() {
    local failures=0 running=0 pending i j status
    while (($1 ? SECONDS < deadline : !stopping)); do
        pending=0
        for ((i = 1; i <= n; i++)); do
            ((final[i] == $1)) || continue
            [[ ${state[i]} == waiting || ${state[i]} == running ]] && ((!ephemeral[i])) && pending=1
            [[ ${state[i]} == waiting ]] || continue
            ((max_concurrency && running >= max_concurrency)) && continue
            for j in ${after[i]}; do [[ ${state[j]} == finished ]] || continue 2; done
            set -m # Each process gets a process group.
            supervise "$i" &
            set +m
            groups[i]=-$! state[i]=running running=$((running + 1))
            disown
        done
        ((pending && running)) || return "$pending"
        read -r -t 1 -u 9 || true
        for i in "${!groups[@]}"; do
            [[ -s .processes/$i ]] || continue
            status=$(<".processes/$i") state[i]=finished running=$((running - 1))
            unset 'groups[i]'
            ((status)) && state[i]=failed && ((!$1 && ++failures == task_max_failures)) && return "$status"
        done
    done
    return 143
}

# Stops the processes that still run.
stop() {
    local i
    ((${#groups[@]})) || return 0
    kill -TERM -- "${groups[@]}" || true
    for i in "${!groups[@]}"; do
        while ((SECONDS < deadline)) && kill -0 -- "${groups[i]}"; do sleep 0.1 || true; done
    done
    kill -KILL -- "${groups[@]}" || true
    groups=()
} 2>/dev/null

rm -rf .processes && mkdir .processes && mkfifo .processes/wake && exec 9<>.processes/wake || exit
rm .processes/wake
trap stopping=1 TERM INT
schedule 0 && result=0 || result=$?
deadline=$((SECONDS + (stopping && finalization_wait < 60 ? 60 : finalization_wait)))
stop
schedule 1 || true
stop
exit "$result"
