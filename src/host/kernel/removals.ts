/**
 * Logs what other programs remove from the kernel. Each thing is logged once. If it is removed again and again, one more
 * message names the likely program, and then nothing until it has been left alone for a while.
 */
import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";

export interface RemovalsParts {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly log: Pick<Logger, "error">;
  /** Programs on this host that may be the cause. */
  readonly suspects?: () => readonly string[];
}

/** A thing that was left alone for this long counts as new. */
const forgottenAfterMs = 600_000;
/** Number of removals after which a program is assumed to do it again and again. */
const repeatedRemovals = 3;
const thingsMax = 10_000;

interface Removed {
  readonly times: number;
  readonly lastMs: number;
}

export class Removals {
  readonly #parts: RemovalsParts;
  readonly #removed = new Map<string, Removed>();

  constructor(parts: RemovalsParts) {
    this.#parts = parts;
  }

  /** @param things what was missing, as noun phrases: "device baton7" */
  note(things: readonly string[]): void {
    const { clock, log, suspects = likelySuspects } = this.#parts;
    const nowMs = clock.monotonicMs();
    for (const [thing, { lastMs }] of this.#removed)
      if (nowMs - lastMs > forgottenAfterMs || this.#removed.size > thingsMax) this.#removed.delete(thing);
    for (const thing of things)
      this.#removed.set(thing, { times: (this.#removed.get(thing)?.times ?? 0) + 1, lastMs: nowMs });
    const after = (times: number) => things.filter((thing) => this.#removed.get(thing)?.times === times).join(", ");
    const first = after(1);
    const repeated = after(repeatedRemovals);
    if (first !== "")
      log.error({ removed: first }, `another program removed ${first} from the kernel: writing them again`);
    if (repeated === "") return;
    const names = suspects();
    const who = names.length === 0 ? "" : ` Programs on this host that may do this: ${names.join("; ")}.`;
    log.error(
      { removed: repeated },
      `another program removes ${repeated} again and again. baton restores them each time, without another message.${who}`,
    );
  }
}

/** Programs that manage routing or firewall rules, by the name of their process, which has 15 characters at most. */
const managers: Readonly<Record<string, string>> = {
  "systemd-network": "systemd-networkd",
  NetworkManager: "NetworkManager",
  dhcpcd: "dhcpcd",
  connmand: "connman",
  firewalld: "firewalld",
  dockerd: "dockerd",
  tailscaled: "tailscaled",
  keepalived: "keepalived",
  bird: "bird",
  "calico-node": "calico-node",
  "cilium-agent": "cilium-agent",
  "kube-proxy": "kube-proxy",
  tuned: "tuned",
};

/** Known managers of networks that run in this process's network namespace. */
function likelySuspects(): readonly string[] {
  const own = namespaceOf("self");
  const names = readdirSync("/proc").flatMap((process) => {
    const manager = /^\d+$/.test(process) ? managers[nameOf(process)] : undefined;
    return manager !== undefined && namespaceOf(process) === own ? [manager] : [];
  });
  return [...new Set(names)];
}

function nameOf(process: string): string {
  try {
    return readFileSync(`/proc/${process}/comm`, "utf8").trim();
  } catch {
    // The process has ended.
    return "";
  }
}

function namespaceOf(process: string): string | undefined {
  try {
    return readlinkSync(`/proc/${process}/ns/net`);
  } catch {
    return undefined;
  }
}
