/** The demo's clients of one public address: TCP connections, UDP flows and HTTP/3 downloads. */
import { Client } from "../traffic/driver.ts";
import type { Download, Http3 } from "../traffic/http3.ts";
import type { DatagramSummary } from "../traffic/protocol.ts";
import { bytesPerSecondAt } from "./pace.ts";
import { type ConnectionSet, type FamilyState, type Group, groups, type SetSummary } from "./state.ts";

const intervalsPerVisit = 2.5;

export class Clients implements AsyncDisposable {
  readonly address: string;
  readonly measuring: Client;
  readonly #prefix: readonly string[];
  readonly #intervalMs: number;
  readonly #http3: Http3 | undefined;
  readonly #downloads = new Map<Group, readonly Download[]>();
  readonly #endedDatagrams = new Map<Group, Promise<DatagramSummary>>();

  /** Without `http3` there are no such downloads. */
  constructor(address: string, prefix: readonly string[], intervalMs: number, http3: Http3 | undefined) {
    this.address = address;
    this.measuring = new Client(prefix);
    this.#prefix = prefix;
    this.#intervalMs = intervalMs;
    this.#http3 = http3;
  }

  async open(group: Group, { kind, [group]: count }: ConnectionSet): Promise<void> {
    const to = this.address;
    const intervalMs = this.#intervalMs;
    const http3 = this.#http3;
    const bytesPerSecond = bytesPerSecondAt(intervalMs);
    if (kind === "udp") await this.measuring.datagrams({ group, to, count, intervalMs });
    else if (kind === "echo") await this.measuring.open({ group, to, count, kind });
    else if (kind !== "http3") await this.measuring.open({ group, to, count, kind, intervalMs, bytesPerSecond });
    else if (http3 !== undefined)
      this.#downloads.set(
        group,
        await Promise.all(Array.from({ length: count }, () => http3.download(this.#prefix, to))),
      );
  }

  /** Opens short HTTP connections, until the measuring client is told to rest. */
  visit(): Promise<void> {
    return this.measuring.visit(this.address, intervalsPerVisit * this.#intervalMs);
  }

  async close(group: Group, { kind }: ConnectionSet): Promise<void> {
    if (kind === "http3") await Promise.all((this.#downloads.get(group) ?? []).map((download) => download.finish()));
    else if (kind !== "udp") await this.measuring.close(group, kind);
    else {
      const ended = this.measuring.collect(group, { end: true });
      this.#endedDatagrams.set(group, ended);
      await ended;
    }
  }

  async state(): Promise<FamilyState> {
    const { kinds, visits } = await this.measuring.report();
    const all: SetSummary[] = [...kinds];
    for (const group of Object.values(groups))
      all.push(await this.#datagrams(group), downloadSummary(group, this.#downloads.get(group) ?? []));
    return { address: this.address, kinds: all.filter(({ count }) => count > 0), visits };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.measuring[Symbol.asyncDispose]();
  }

  /** A missing answer counts only when the flows have ended, because it may be on its way until then. */
  async #datagrams(group: Group): Promise<SetSummary> {
    const ended = this.#endedDatagrams.get(group);
    const { flows: count, sent, lostAtMs, servers } = await (ended ?? this.measuring.collect(group, { end: false }));
    const lost = ended === undefined ? 0 : lostAtMs.length;
    const state = ended === undefined ? "open" : lost === 0 ? "closed" : "failed";
    const failures = lost === 0 ? {} : { "a datagram got no answer": lost };
    return {
      group,
      kind: "udp",
      count,
      states: { [state]: count },
      servers,
      failures,
      messages: sent - lostAtMs.length,
    };
  }
}

function downloadSummary(group: Group, downloads: readonly Download[]): SetSummary {
  const tally = (key: "state" | "server" | "failure") => {
    const counts: Record<string, number> = {};
    for (const { [key]: value } of downloads) if (value !== undefined) counts[value] = (counts[value] ?? 0) + 1;
    return counts;
  };
  const bytes = downloads.reduce((sum, download) => sum + download.bytes, 0);
  return {
    group,
    kind: "http3",
    count: downloads.length,
    states: tally("state"),
    servers: tally("server"),
    failures: tally("failure"),
    bytes,
  };
}
