# Backs up the pod's node at the given times of day in UTC. Arguments: DIRECTORY KEEP TIME...
# The script never ends by itself, because an ended container would make the pod unready.
set -u
directory=$1 keep=$2
shift 2
cd /run/backup || exit

# The first process of a container gets only the signals that it handles, and a shell handles none
# during a command in the foreground.
trap 'exit 0' TERM
run() { "$@" & wait $!; }

# Whether the directory lacks a copy since the latest of the times. So a pod that was down at that
# time catches up, and a new pod reports an unusable volume at once.
is_due() {
    now=$(date +%s) latest=0
    for time; do
        at=$(date -u -d "$time" +%s)
        [ "$at" -le "$now" ] || at=$((at - 86400))
        [ "$at" -le "$latest" ] || latest=$at
    done

    for copy in "$directory"/*Z; do
        began=$(basename "$copy" | sed -En 's/^(.{10})T(..)(..)(..)\..{6}Z$/\1 \2:\3:\4/p')
        [ -n "$began" ] || continue
        began=$(date -u -d "$began" +%s) || continue
        [ "$began" -lt "$latest" ] || [ "$began" -gt "$now" ] || return 1
    done
}

if [ -e output ]; then
    echo "error: the container ended during a backup; check its memory limit" | tee failure
    rm output
fi
touch heartbeat
# A drained or full node is never ready, but needs its backup too.
run starcite ops wait-ready 5min

while :; do
    touch heartbeat
    if ! is_due "$@"; then
        rm -f failure
    elif [ -z "$(find . -name failure -mmin -15)" ]; then
        run nice starcite backup --keep "$keep" "$directory" > output 2>&1
        status=$?
        cat output
        if [ "$status" = 0 ]; then
            rm -f output failure
        else
            echo "the backup ended with status $status; retrying in 15 minutes" | tee -a output
            mv output failure
        fi
    fi
    run sleep 10
done
