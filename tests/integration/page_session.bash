# What comes before the blocks of a page, which run one after another as if a reader typed them.
# $program is the command matchengine; fix and web listen at $fix_address and $web_address.

set -euo pipefail
terminals=()
coproc server { exec "$python" "$command_server"; }
disown "$server_PID" # The page counts its own jobs only.
trap 'trap - EXIT; kill $(jobs -p) "${terminals[@]}" 2>/dev/null; wait' EXIT

matchengine() {
    local listen="${1}_address"
    if [[ -v $listen && "${2-}" == --* && "$*" != *--listen* ]]; then
        set -- "$@" --listen "${!listen}" # The usual port may be in use.
    fi
    if ((BASHPID != $$)); then
        exec "$program" "$@" # The page itself has put it into the background.
    fi
    case "$*" in
        *--print-config | "orders "*--once* | "orders "*--from* | "trades "*--last* | "trades "*--candles*) run_command "$@" ;;
        # Without a leader this fails after 10 s, which a busy machine may need to start the nodes.
        "member add "*) until run_command "$@"; do sleep 1; done ;;
        "node "* | "web "* | "fix "*) in_a_terminal 'runs at|listens at|FIX sessions of' "$program" "$@" ;;
        # It prints nothing while no order is open, and simulated traders may have filled all.
        "orders "*) run_command "$@" --once ;;
        "watch "* | "trades "*) in_a_terminal . "$program" "$@" ;;
        *) run_command "$@" ;;
    esac
}

# Commands that end soon run in forks of one process, because a new one takes long to import the program.
run_command() {
    local name code out err words
    exec {out}>&1 {err}>&2 # For printf, 1 is the server.
    words=("/proc/$$/fd/$out" "/proc/$$/fd/$err" "$PWD")
    for name in "${!MATCHENGINE_@}"; do words+=("$name=${!name}"); done
    words+=(-- "$@")
    printf '%s\0' "${#words[@]}" "${words[@]}" >&"${server[1]}"
    read -r code <&"${server[0]}"
    exec {out}>&- {err}>&-
    return "$code"
}

# What runs until Ctrl-C stays open, and the page goes on when it has printed $1.
in_a_terminal() {
    local terminal
    terminal="$(mktemp -p .)"
    "${@:2}" >"$terminal" 2>&1 &
    terminals+=($!)
    until grep -qE "$1" "$terminal"; do
        if ! kill -0 $! 2>/dev/null; then
            wait $! || { cat "$terminal" >&2; exit 1; }
            break
        fi
        sleep 0.1
    done
    cat "$terminal"
    disown $! 2>/dev/null || true # The page counts its own jobs only.
}
