/** Command lines of NATS servers on loopback. Several servers form a cluster. */
import { join } from "node:path";
import { freePort } from "../../support/free-port.ts";

export interface NatsServerPlan {
  readonly name: string;
  readonly endpoint: string;
  /** Base URL of its monitoring pages. */
  readonly monitor: string;
  readonly args: readonly string[];
}

export async function planNatsServers(count: number, directory: string): Promise<readonly NatsServerPlan[]> {
  const ports = await Promise.all(
    Array.from({ length: count }, () => Promise.all([freePort(), freePort(), freePort()])),
  );
  const peers = ports.map(([, route]) => `nats://127.0.0.1:${route}`).join(",");
  return ports.map(([port, route, monitor], index) => {
    const name = `nats${index + 1}`;
    const alone = [
      "-a",
      "127.0.0.1",
      "-p",
      `${port}`,
      "-m",
      `${monitor}`,
      "-n",
      name,
      "-js",
      "-sd",
      join(directory, name),
    ];
    const clustered = ["-cluster_name", "bench", "-cluster", `nats://127.0.0.1:${route}`, "-routes", peers];
    const args = count > 1 ? [...alone, ...clustered] : alone;
    return { name, endpoint: `127.0.0.1:${port}`, monitor: `http://127.0.0.1:${monitor}`, args };
  });
}
