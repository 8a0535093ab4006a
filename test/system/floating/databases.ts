/** Real servers at the hosts of a site, and an agent with the capabilities of the packaged one. */
import { join } from "node:path";
import { repositoryRoot } from "../../check/files.ts";
import { until } from "../lab-fixture.ts";
import { type Site, withinMs } from "./site.ts";

export const asNobody = "setpriv --reuid nobody --regid nogroup --clear-groups";
export const redis = (port: number): string => `redis-server --port ${port} --protected-mode no --save '' --dir /proc`;

/** The process gets the name `host-port`. */
export async function listen(site: Site, host: string, port: number, command: string): Promise<void> {
  site.start(`${host}-${port}`, host, "sh", "-c", `cd / && exec ${command}`);
  const listens = () => site.sh(host, `ss -Hltn -${site.family} sport = ${port}`) !== "";
  await until(`${command} to listen`, withinMs, listens);
}

export function startPackagedAgent(site: Site, host: string): void {
  const limits = ["setpriv", "--bounding-set=-all,+net_admin,+net_raw", "--inh-caps=-all", "--no-new-privs"];
  const agent = [join(repositoryRoot, "bin/baton"), "agent", "--config", join(site.directory(host), "agent.yaml")];
  site.start(`agent-${host}`, host, "env", "BATON_ADMIN_LISTEN=127.0.0.1:9400", ...limits, ...agent);
}

/** The agent's metric: "6379 Redis". Undefined while the agent does not answer. */
export async function alertedDatabases(site: Site, host: string): Promise<string[] | undefined> {
  const { code, stdout } = await site.run(host, "curl", "-sf", "--noproxy", "*", "http://127.0.0.1:9400/metrics");
  const series = stdout.matchAll(/^baton_floating_database_followed\{.*port="(\d+)",server="(\w+)"\} 1$/gm);
  return code === 0 ? Array.from(series, ([, port, server]) => `${port} ${server}`) : undefined;
}

export const patiently = { timeout: withinMs, interval: 500 };
