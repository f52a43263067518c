# shellcheck shell=bash
# What the scripts beside this file share. Each takes a released server and its version: 0.1.0,
# 0.1.0-second or a later one. It works in a temporary directory.
set -euo pipefail
binary=$(realpath "$1")
version=$2
folder=$(realpath "$(dirname "$0")")
port=${PORT:-24990}
root=http://127.0.0.1:$port
url=$root/v1/sessions
work=$(mktemp -d -p "${TMPDIR:-/tmp}")
declare -A servers=() # by the names of their directories
cleanups=()
targets=() # the reads whose responses are recorded
clean_up() {
  for name in "${!servers[@]}"; do crash "$name"; done
  for cleanup in "${cleanups[@]}"; do eval "$cleanup"; done
  rm -rf "$work"
}
trap clean_up EXIT
cd "$work"
mkdir answers

await() { # a command that must succeed within two minutes
  local deadline=$((SECONDS + 120))
  until "$@" >/dev/null 2>&1; do
    if ((SECONDS > deadline)); then
      tail log >&2
      echo "waited in vain for: $*" >&2
      exit 1
    fi
    sleep 0.1
  done
}
spawn() { # directory, further settings
  env -i PATH="$PATH" STARCITE_AUTH_MODE=none STARCITE_BIND=127.0.0.1 PORT="$port" \
    STARCITE_DATA_DIR="$work/$1" STARCITE_NUM_GROUPS=8 STARCITE_SHARDS=2 STARCITE_CORES=1 \
    FASTPACA_TOKEN_ESTIMATOR=bytes4 "${@:2}" "$binary" serve 2>>log &
  servers[$1]=$!
}
await_ready() { await curl -sf "$root/health/ready"; }
start() { # a single node with further settings
  spawn data "$@"
  await_ready
}
members=(a b c)
spawn_member() { # name, further settings
  local n own list=
  for n in "${!members[@]}"; do
    list+=,${members[n]}@127.0.0.1:$((port + 4 + n))
    if [ "${members[n]}" = "$1" ]; then own=$((port + n)); fi
  done
  spawn "$1" PORT="$own" NODE_NAME="$1" CLUSTER_NODES="${list#,}" STARCITE_NUM_GROUPS=16 \
    SECRET_KEY_BASE='what only these nodes know' "${@:2}"
}
start_cluster() { # further settings
  for name in a b c; do spawn_member "$name" "$@"; done
  await_ready
}
end() { # signal, directories
  local name
  for name in "${@:2}"; do kill "-$1" "${servers[$name]}" || true; done
  for name in "${@:2}"; do
    wait "${servers[$name]}" 2>/dev/null || true
    unset "servers[$name]"
  done
}
crash() { end KILL "$@"; }
stop() { end TERM "$@"; }
operate() { STARCITE_DATA_DIR=$work/$1 "$binary" "${@:2}"; } # directory, command

call() { # method, target, body, further options
  curl -sS --fail-with-body --retry 9 -H 'content-type: application/json' \
    -X "$1" "$root$2" -d "$3" "${@:4}"
}
shows() { call GET "$1" '' --retry 0 | jq -e "$2"; } # target, condition
has_checkpoint() { # directory, format
  local files=("$1"/shard-0000/checkpoint-*[0-9a-f])
  [[ $(od -An -j16 -N2 -tu2 "${files[-1]}") -eq $2 ]]
}

features() { # uses what came after the first release, under names that begin with $1
  if [ "$version" = 0.1.0 ]; then return; fi
  call PUT "/v1/contexts/$1-context" '{"token_budget":1000}'
  call POST "/v1/contexts/$1-context/messages" '{"message":{"role":"user","parts":[{"type":"text","text":"hi"}]}}'
  targets+=("/v1/contexts/$1-context"{,/tail,/context})
  if [ "$version" = 0.1.0-second ]; then return; fi
  for id in "$1-chat" "$1-deleted"; do
    call POST /v1/sessions "{\"id\":\"$id\",\"expires_at\":\"2100-01-01T00:00:00Z\"}"
    run=$(call POST "/v1/sessions/$id/runs" '{}' | jq .run)
    call POST "/v1/sessions/$id/append" "{\"type\":\"token\",\"payload\":{\"text\":\"$id\"},\"run\":$run}"
    call POST "/v1/sessions/$id/runs/$run/end" '{"status":"done"}'
    fork=$(call POST /v1/sessions "{\"fork\":{\"session\":\"$id\"}}" | jq -r .id)
    call POST "/v1/sessions/$fork/append" '{"type":"message","payload":{"text":"in the fork"}}'
    call POST /v1/sessions "{\"id\":\"$id-copy\",\"fork\":{\"session\":\"$id\"}}"
    targets+=(/v1/sessions/{"$id","$fork","$id-copy"}{,/events})
  done
  call POST "/v1/sessions/$1-chat/close" '{}'
  call DELETE "/v1/sessions/$1-deleted" ''
  call PUT "/v1/stream/$1-stream" '[{"text":"hi"}]'
  targets+=("/v1/stream/$1-stream?offset=-1")
  if [ "$version" = 0.2.0 ]; then return; fi
  id=$1-piped
  call POST /v1/sessions "{\"id\":\"$id\",\"metadata\":{\"kept\":\"1\",\"removed\":\"2\"}}"
  run=$(call POST "/v1/sessions/$id/runs" '{}' | jq .run)
  jq -nc 'range(40) | {type: "text-delta", id: "t0", delta: " word \(.)"}' |
    curl -sS --fail-with-body -H 'content-type: application/x-ndjson' --data-binary @- \
      "$url/$id/append?type=token&producer_id=answer&run=$run"
  call POST "/v1/sessions/$id/runs/$run/end" '{"status":"done"}'
  call POST "/v1/sessions/$id/redact" '{"from":5,"to":9}'
  call PATCH "/v1/sessions/$id" '{"remove_metadata":["removed"]}'
  targets+=("/v1/sessions/$id"{,/events})
}

record_answers() {
  for target in "${targets[@]}"; do
    curl -sS -w "\t%{http_code}\t$target\n" "$root$target" >>answers/features
  done
}
pack() { # name, files
  mkdir packed
  # The rest of a segment is zeros.
  cp -R --sparse=always answers "${@:2}" packed
  # Without `origin`, an unpacked member does not count as a copy.
  rm -rf packed/*/{lock,ops-*} packed/?/origin packed/archive/{locks,unfinished}
  tar --sparse --owner=0 --group=0 --numeric-owner --sort=name -C packed -c answers "${@:2}" |
    gzip -9n >"$folder/$1.tar.gz"
  ls -l "$folder/$1.tar.gz"
}
