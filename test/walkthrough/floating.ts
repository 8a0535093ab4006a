/** The commands of docs/floating.md. test/soak/debian/debian-floating.test.ts types them at lb1, between keepalived's moves. */
import { retry, run, type Step } from "./step.ts";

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
