/** A shell in which `docker compose` works, also on Debian 12, which has only the earlier program docker-compose 1.29. */
import { run } from "../walkthrough/step.ts";
import { Terminal } from "../walkthrough/terminal.ts";

/** docker-compose 1.29 lacks `up --wait`, its `exec` needs to be told that there is no terminal, and its `logs` prints a heading. */
const fallback = `
command docker compose version || docker() {
  [ "$1" = compose ] || { command docker "$@"; return; }
  shift
  earlier="/usr/bin/python3 test/containers/compose-1.py"
  case "$*" in
    "up --wait")
      $earlier up -d || return
      while [ -n "$(docker ps --quiet --filter health=starting)" ]; do sleep 1; done
      ! docker ps --filter health=unhealthy --format '{{.Names}} is unhealthy' | grep . ;;
    exec*) shift; $earlier exec -T "$@" ;;
    logs*) shift; $earlier logs --no-color "$@" | grep -v '^Attaching to ' ;;
    *) $earlier "$@" ;;
  esac
}`;

export async function composeTerminal(): Promise<Terminal> {
  const terminal = new Terminal(["env", "COMPOSE_PROJECT_NAME=baton", "COMPOSE_HTTP_TIMEOUT=180"]);
  await terminal.perform(run(fallback));
  return terminal;
}
