/** What the rows and the ways of the table share: hosts with a moving address, servers on them, and a client. */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { until } from "../../support/until.ts";

export const withinMs = 60_000;

/** `lan`, `gateways`, `bgp` and `cloud` are labs with that edge. `pair` has keepalived and no cluster. */
export type SiteKind = "lan" | "gateways" | "bgp" | "cloud" | "pair";

export interface Outcome {
  readonly code: number;
  /** Standard output and standard error. */
  readonly text: string;
}

export interface Service {
  readonly port: number;
  /** The command of a server that answers with `name`. */
  server(name: string, options: string): string[];
  /** The command of a client that prints the answer. */
  client(address: string): string[];
}

/** `options`: the address to listen at, or nothing. */
export const web: Service = {
  port: 80,
  server: (name, options) => {
    const script = `http.createServer((_, answer) => answer.end("${name}")).listen(80, "${options || "0.0.0.0"}")`;
    return [process.execPath, "-e", script];
  },
  client: (address) => ["curl", "--noproxy", "*", "-sf", "-m", "2", `http://${address}/`],
};

/** `options`: one option of dnsmasq. */
export const dns: Service = {
  port: 53,
  server: (name, options) => [
    ...["dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--pid-file=", "--no-resolv", "--no-hosts"],
    ...["--log-facility=-", `--txt-record=who.test,${name}`, options || "--bind-dynamic"],
  ],
  client: (address) => {
    const script = `const resolver = new dns.promises.Resolver({ timeout: 1000, tries: 1 });
      resolver.setServers(["${address}"]); resolver.resolveTxt("who.test").then(([[name]]) => console.log(name))`;
    return [process.execPath, "-e", script];
  },
};

export abstract class Site implements AsyncDisposable {
  abstract readonly address: string;
  /** The hosts have the address itself. */
  abstract readonly isOnHost: boolean;
  abstract readonly source: string;
  /** The host that a row makes unfit. baton would choose it if it counted only addresses. */
  abstract readonly target: string;
  /** Further hosts, which stay fit. */
  abstract readonly others: readonly string[];
  abstract readonly client: string;
  readonly #servers = new Map<string, ChildProcess>();

  abstract inside(host: string): string[];
  abstract ownAddress(host: string): string;
  abstract holder(): Promise<string | undefined>;
  /** What `baton status` prints. */
  abstract status(): Promise<Outcome>;
  /** Returns when baton knows the present listeners. */
  abstract untilKnown(): Promise<void>;
  /** Brings the address back to the source, and undoes what a way has set. */
  abstract reset(): Promise<void>;
  abstract logs(): string;
  abstract [Symbol.asyncDispose](): Promise<void>;

  run(host: string, ...command: readonly string[]): Promise<Outcome> {
    const [program = "", ...args] = [...this.inside(host), ...command];
    return new Promise((resolve) =>
      execFile(program, args, { timeout: withinMs }, (error, stdout, stderr) =>
        resolve({ code: error === null ? 0 : Number(error.code ?? -1), text: stdout + stderr }),
      ),
    );
  }

  async sh(host: string, script: string): Promise<string> {
    const { code, text } = await this.run(host, "sh", "-ec", script);
    if (code !== 0) throw new Error(`${host}: ${script}: ${text}`);
    return text;
  }

  /** Returns when the server listens. */
  async serve(host: string, service: Service, options = ""): Promise<void> {
    const [program = "", ...args] = [...this.inside(host), ...service.server(host, options)];
    this.#servers.set(`${host} ${service.port}`, spawn(program, args, { stdio: "ignore" }));
    const listens = async () => (await this.sh(host, `ss -Hltn sport = ${service.port}`)) !== "";
    await until(`a server at ${host}`, withinMs, listens);
  }

  /** Without a host, it ends all servers. */
  async stopServers(host?: string): Promise<void> {
    for (const [key, server] of this.#servers) {
      if (host !== undefined && !key.startsWith(`${host} `)) continue;
      this.#servers.delete(key);
      if (server.kill("SIGKILL")) await once(server, "exit");
    }
  }

  /** The host that has answered a new client; undefined if none has. */
  async ask(service: Service): Promise<string | undefined> {
    const { code, text } = await this.run(this.client, ...service.client(this.address));
    return code === 0 ? text.trim() : undefined;
  }
}
