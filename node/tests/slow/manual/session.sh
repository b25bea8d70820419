# What stands around a page's commands: a reader's terminals, in one shell. $1 is the folder to work in.
#
# What runs until it is stopped goes into the background here, and takes the place of what ran at its address.
set -euo pipefail
cd "$1"
exec 2>&1
trap 'echo "failed: $BASH_COMMAND" >&2' ERR
trap 'kill -KILL $(jobs -p) 2>/dev/null || true; wait' EXIT

declare -A running

# start ADDRESS PATH COMMAND...: and wait until it answers there.
start() {
  local address=$1 path=$2
  shift 2
  if [ -n "${running[$address]:-}" ]; then
    kill "${running[$address]}" 2>/dev/null || true
    wait "${running[$address]}" || true
  fi
  "$@" >"$address.log" 2>&1 </dev/null &
  running[$address]=$!
  for _ in $(seq 600); do
    if command curl -sf --max-time 2 -o answer "http://$address$path"; then
      cat "$address.log"
      return
    fi
    kill -0 "${running[$address]}" 2>/dev/null || break
    sleep 0.2
  done
  echo "does not get ready: $*" >&2
  tail -n 20 "$address.log" >&2
  return 1
}

# option NAME DEFAULT ARGUMENTS...
option() {
  local name=$1 value=$2
  shift 2
  while [ $# -gt 1 ]; do
    if [ "$1" = "$name" ]; then value=$2; fi
    shift
  done
  echo "$value"
}

tollgate() {
  case "${1:-}" in
    run) start "$(option --admin 127.0.0.1:1064 "$@")" /readyz tollgate-program "$@" ;;
    simulate-provider) start "$(option --listen 127.0.0.1:1100 "$@")" /simulate/stats tollgate-program "$@" ;;
    top) timeout --signal INT 2 tollgate-program top || [ $? = 124 ] ;;
    *) tollgate-program "$@" ;;
  esac
}

cargo() {
  [ "$1 $2" = "run --" ]
  shift 2
  tollgate "$@"
}

# Fails unless the answer has the status that the page says, or is a good one where it says none.
curl() {
  local status
  status=$(command curl -sS --max-time 30 -o answer -w '%{http_code}' "$@")
  cat answer
  echo
  [[ $status == ${expected:-2*} ]] || { echo "unexpected status $status" && return 1; }
}

export OPENAI_API_KEY=any OPENAI_BASE_URL=http://127.0.0.1:1100/v1
export ANTHROPIC_API_KEY=any ANTHROPIC_BASE_URL=http://127.0.0.1:1100
tollgate simulate-provider --no-auth
