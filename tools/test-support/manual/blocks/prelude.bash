# Every script begins with this. QUORATE is the checkout, and PROGRAMS has the debug programs.
set -euo pipefail
declare BLOCK="the start"
trap '[ $? = 0 ] || echo "failed in or after $BLOCK: $BASH_COMMAND"; stop' EXIT

# Kills the servers that the script has started.
stop() {
  kill -KILL $(jobs -pr) || true
  wait
} 2> /dev/null

# Repeats a command until it succeeds. It gives up before the script is killed, so that the block is named.
eventually() {
  until "$@"; do
    ((SECONDS < 240)) || return 1
    sleep 0.2
  done
}

# prints PATTERN COMMAND...
# `prints X eventually ...` repeats only after errors. `eventually prints X ...` also repeats after
# a wrong value, so it is only for values that may lag.
prints() {
  local output
  output=$("${@:2}") && grep -E -- "$1" <<< "$output"
}

# confined DIRECTORY COMMAND...
# Replaces the shell with a node that sees nothing of the current folder but its data directory.
confined() {
  mkdir -p "$1"
  exec unshare --mount sh -ec 'mount -t tmpfs private "$PWD"; mkdir "$PWD/$0"
    mount --no-canonicalize --bind "./$0" "$PWD/$0"; cd "$PWD"; exec "$@"' "$@"
}

# Bash offers each subcommand that the program's help lists, `serve` among them.
completes() {
  local COMP_WORDS=("$1" "") COMP_CWORD=1 COMPREPLY name
  "_$1" "$1" "" "$1"
  for name in serve $("$1" --help | sed -n '/^Commands:/,/^Options:/s/^  \([a-z-]\+\).*/\1/p'); do
    [[ " ${COMPREPLY[*]} " == *" $name "* ]]
  done
}

# An error reply fails the script.
curl() { command curl --fail --no-progress-meter "$@"; }
redis-cli() { command redis-cli -e "$@"; }

# Builds nothing: CI has built the programs and run the tests.
cargo() {
  case $1 in
    build | test | test-all) return ;;
    install) PATH=$PROGRAMS:$PATH; return ;;
    new | add | verify-project) command cargo "$@"; return ;;
    run) ;;
    *) echo "a script cannot run cargo $1"; return 1 ;;
  esac
  local program
  while [ $# != 0 ] && [ "$1" != -- ]; do
    case $1 in
      -p | --bin) program=${2#quorate-} ;;
      --example) program=examples/$2 ;;
    esac
    shift
  done
  "$PROGRAMS/$program" "${@:2}"
}
