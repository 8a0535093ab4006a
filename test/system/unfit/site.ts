/** What the rows and the ways of both tables share: hosts with a moving address, servers on them, and a client. */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { until } from "../../support/until.ts";

export const withinMs = 60_000;

/** `lan`, `gateways`, `bgp` and `cloud` are labs with that edge. `pair` has keepalived and no cluster. */
export type SiteKind = "lan" | "gateways" | "bgp" | "cloud" | "pair";

export const steps = ["drain", "resume"] as const;
export type Step = (typeof steps)[number];

export interface Outcome {
  readonly code: number;
  /** Standard output and standard error. */
  readonly text: string;
}

export interface Service {
  readonly port: number;
  /** Default: TCP. */
  readonly protocol?: "udp";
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
  /** Between the client and the hosts of a LAN. */
  abstract readonly router: string;
  abstract readonly clientsNetwork: string;
  /** A neighbour of the hosts, outside the clients' network. */
  abstract readonly stranger: string;
  readonly #servers = new Map<string, ChildProcess>();

  /** The host `switch` has the bridges. */
  abstract inside(host: string): string[];
  abstract ownAddress(host: string): string;
  /** Where the host's cable to the clients ends. */
  abstract switchPortOf(host: string): string;
  abstract holder(): Promise<string | undefined>;
  /** What `baton status` prints. */
  abstract status(): Promise<Outcome>;
  /** Returns when baton knows the present listeners. */
  abstract untilKnown(): Promise<void>;
  /** Lets the source and the target take the address over from each other. */
  abstract nameStandbys(): Promise<void>;
  /** Drains the source to the target, or resumes it, with `baton` or a program that takes the same arguments. */
  abstract operate(program: readonly string[], step: Step, options: readonly string[]): Promise<Outcome>;
  /** Returns when baton has contact with a host that was switched off. */
  abstract untilBack(host: string): Promise<void>;
  /** Brings the address back to the source, and undoes what a way has set. `remaps`: what ends those that drain. Default: a wait. */
  abstract reset(remaps?: "cut"): Promise<void>;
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

  /** Runs a script now, and its reverse with `undo`. */
  async change(host: string, script: string, reverse: string, undo: AsyncDisposableStack): Promise<void> {
    await this.sh(host, script);
    undo.defer(async () => void (await this.sh(host, reverse)));
  }

  /** Pulls all cables of the host. No packet leaves it or reaches it any more. */
  async switchOff(host: string): Promise<void> {
    await this.setCables(host, "down");
  }

  async switchOn(host: string): Promise<void> {
    await this.setCables(host, "up");
  }

  protected async setCables(host: string, state: "up" | "down"): Promise<void> {
    await this.sh("switch", `ip link set ${this.switchPortOf(host)} ${state}`);
  }

  /** Returns when the server listens. */
  async serve(host: string, service: Service, options = ""): Promise<void> {
    const [program = "", ...args] = [...this.inside(host), ...service.server(host, options)];
    this.#servers.set(`${host} ${service.port}`, spawn(program, args, { stdio: "ignore" }));
    const listing = `ss -Hln --${service.protocol ?? "tcp"} sport = ${service.port}`;
    const listens = async () => (await this.sh(host, listing)) !== "";
    await until(`a server at ${host}`, withinMs, listens);
  }

  /** Without a host, it ends all servers. */
  async stopServers(host?: string): Promise<void> {
    for (const key of this.#servers.keys()) if (host === undefined || key.startsWith(`${host} `)) await this.#stop(key);
  }

  stopServer(host: string, { port }: Service): Promise<void> {
    return this.#stop(`${host} ${port}`);
  }

  async #stop(key: string): Promise<void> {
    const server = this.#servers.get(key);
    this.#servers.delete(key);
    if (server?.kill("SIGKILL")) await once(server, "exit");
  }

  /** The host that has answered a new client; undefined if none has. */
  async ask(service: Service): Promise<string | undefined> {
    const { code, text } = await this.run(this.client, ...service.client(this.address));
    return code === 0 ? text.trim() : undefined;
  }
}
