/** Checks whether this host can reach coordinators and NATS servers. */

import { connect } from "node:net";
import { natsUpgradeAdvice } from "../../../src/cluster/bus/nats-program.ts";
import { keepsCopiesEqual, replicationVersionMin } from "../../../src/cluster/bus/nats-version.ts";
import { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { checkHealth } from "../../../src/cluster/rpc/client/health-client.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { natsAddress } from "../../../src/runtime/endpoint.ts";
import type { CheckResult } from "./check.ts";

const reachTimeoutMs = 3_000;
/** Limit for the first line that a NATS server sends, which is much shorter. */
const greetingBytesMax = 16_384;

export async function checkCoordinator(endpoint: string, signal: AbortSignal): Promise<CheckResult> {
  const name = "coordinator";
  const health = await checkHealth(endpoint, { signal, deadlineMs: reachTimeoutMs });
  if (!health.ok) {
    const next = "check that the coordinator runs and that no firewall blocks the connection";
    return { name, state: "failed", found: `${endpoint}: ${health.message}`, next };
  }
  if (health.serving) return { name, state: "ok", found: `${endpoint} is ready` };
  return {
    name,
    state: "limited",
    found: `${endpoint} answers, but is not ready`,
    next: "read the reason at /readyz of its admin port",
  };
}

/** Problems of instances and gateways that the leader reports. */
export async function checkNodes(endpoints: readonly string[], outer: AbortSignal): Promise<CheckResult[]> {
  if (endpoints.length === 0) return [];
  const signal = systemClock.timeout(reachTimeoutMs, outer);
  using coordinators = new BatonClient(endpoints, { requestedBy: "baton doctor", signal });
  const lists = await Promise.all([coordinators.listInstances(), coordinators.listGateways()]).catch(() => undefined);
  outer.throwIfAborted();
  if (lists === undefined) {
    const next = "run baton doctor again when a coordinator has led for ten seconds";
    return [{ name: "nodes", state: "unknown", found: "no coordinator has listed the instances and gateways", next }];
  }
  return lists
    .flat()
    .flatMap(({ name, troubles = [] }): CheckResult[] =>
      troubles.length === 0 ? [] : [{ name, state: "failed", found: troubles.join("; ") }],
    );
}

/** Reads the INFO line that a NATS server sends first. */
export async function checkNats(server: string): Promise<CheckResult> {
  const name = "nats";
  const { host, port } = natsAddress(server);
  const { promise, resolve } = Promise.withResolvers<CheckResult>();
  const fail = (cause: string): void =>
    resolve({
      name,
      state: "failed",
      found: `${server}: ${cause}`,
      next: "check that nats-server runs at this address",
    });
  const socket = connect({ host, port, timeout: reachTimeoutMs });
  let greeting = "";
  socket.on("timeout", () => fail(`no answer within ${reachTimeoutMs} ms`));
  socket.on("error", (error) => fail(error.message));
  socket.on("data", (chunk: Buffer) => {
    greeting += chunk.toString("latin1");
    if (greeting.includes("\n") || greeting.length > greetingBytesMax) resolve(judgeGreeting(server, greeting));
  });
  socket.on("close", () => fail("the server closed the connection before it sent anything"));
  try {
    return await promise;
  } finally {
    socket.destroy();
  }
}

const enableJetStream =
  'add this line to the configuration of nats-server (/etc/nats-server.conf for Debian\'s service), and restart it: jetstream { store_dir: "/var/lib/nats" }';

export function judgeGreeting(server: string, greeting: string): CheckResult {
  const name = "nats";
  const [line = ""] = greeting.split("\r\n");
  const info = parseInfo(line);
  if (info === undefined)
    return { name, state: "failed", found: `${server} is not a NATS server`, next: "check the address and port" };
  const found = `${server}, version ${String(info["version"])}`;
  if (info["jetstream"] === true) {
    const isAlone = info["cluster"] === undefined;
    if (isAlone || keepsCopiesEqual(String(info["version"])))
      return { name, state: "ok", found: `${found}, JetStream` };
    return {
      name,
      state: "limited",
      found: `${found}, in a cluster: the copies of a replicated store can drift apart`,
      next: `use nats-server ${replicationVersionMin} or newer on all servers of the cluster: ${natsUpgradeAdvice}`,
    };
  }
  return { name, state: "failed", found: `${found}, without JetStream`, next: enableJetStream };
}

function parseInfo(line: string): Record<string, unknown> | undefined {
  if (!line.startsWith("INFO ")) return undefined;
  try {
    const info: unknown = JSON.parse(line.slice("INFO ".length));
    return typeof info === "object" && info !== null ? (info as Record<string, unknown>) : undefined;
  } catch {
    return undefined;
  }
}
