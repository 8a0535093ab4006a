/** The commands of docs/setup/floating.md. test/soak/debian/debian-floating.test.ts types them at lb1, between keepalived's moves. */
import { exits, retry, run, type Step, shown } from "./step.ts";

const isFree = /^This host is free\.$/m;

export const floating = {
  add: run("baton floating add 10.0.1.100 --peer 10.0.1.12", /^The agent runs\.$/m),
  showAtHolder: retry("baton floating", /this host +[1-9]\d* +\S+ ok$/m),
  listAtOldHost: retry("baton floating list", /^\S+ +(\S+) +[1-9]\d* +\1 ok$/m),
  wait: run("baton floating wait", isFree),
  waitForAddress: run("baton floating wait 10.0.1.100", isFree),
  waitWithDeadline: run("baton floating wait --deadline 10m --on-deadline cut", isFree),
  remove: run("baton floating rm 10.0.1.100", /^Removed /m),
} as const satisfies Record<string, Step>;

const drainsAtShutdown = /^This host drains at shutdown, for at most 5m\. A power-off waits at most 30\.0 s,/m;

/** test/soak/debian/alone/debian-shutdown.test.ts types these. */
export const draining = {
  add: run("baton floating add 10.0.1.100 --peer 10.0.1.12 --drain-at-shutdown 5m", drainsAtShutdown),
  drain: run("baton floating drain", isFree),
  drainWithDeadline: run("baton floating drain --deadline 10m --on-deadline cut", isFree),
  resume: run("baton floating resume", /^This host may hold its addresses again\.$/m),
  on: run("baton drain-at-shutdown 5m", drainsAtShutdown),
  off: run("baton drain-at-shutdown off", /^This host does not drain at shutdown\.$/m),
} as const satisfies Record<string, Step>;

/** test/soak/drains/recipes.test.ts and test/soak/docs/nginx-pair.test.ts type these. */
export const keepAlive = {
  drainAtShutdown: shown("docs/operations/unattended-upgrades.md", run("baton drain-at-shutdown 5m")),
  drainInVain: shown("docs/operations/keep-alive.md", exits(1, run("baton drain --deadline 25s", /haproxy holds/))),
  restart: run("systemctl restart baton-agent"),
  drain: shown(
    "docs/operations/keep-alive.md",
    run("baton drain", /^The drainHook of this host has run\.$.*^This host is free\.$/ms),
  ),
} as const satisfies Record<string, Step>;
