/** What one cell of the table of drains has set up at its site: servers, containers, rules and clients. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { killed } from "../../support/killed.ts";
import { until } from "../../support/until.ts";
import { Container, type Publisher } from "./containers.ts";
import { type Service, type Site, withinMs } from "./site.ts";

const visitEveryMs = 250;
/** A client has asked this often before the cell goes on. */
const linesMin = 4;

export class Scene implements AsyncDisposable {
  readonly site: Site;
  readonly service: Service;
  /** The source and the target. */
  readonly hosts: readonly string[];
  readonly #undo = new AsyncDisposableStack();
  readonly #containers = new Map<string, Container>();

  constructor(site: Site, service: Service) {
    this.site = site;
    this.service = service;
    this.hosts = [site.source, site.target];
  }

  async startServer(host: string): Promise<void> {
    await (this.#containers.get(host)?.startServer() ?? this.site.serve(host, this.service, this.site.address));
  }

  async stopServer(host: string): Promise<void> {
    await (this.#containers.get(host)?.stopServer() ?? this.site.stopServer(host, this.service));
  }

  /** The host's server runs in this container from now on. */
  async runContainer(host: string, publisher: Publisher): Promise<void> {
    this.#containers.set(host, await Container.run(this.site, host, publisher, this.#undo));
  }

  /** Runs at the end of the cell. */
  defer(undo: () => Promise<void>): void {
    this.#undo.defer(undo);
  }

  /** Disposes it at the end of the cell. */
  use<Resource extends AsyncDisposable>(resource: Resource): Resource {
    return this.#undo.use(resource);
  }

  /** Starts twenty clients a second, each of which comes only once. */
  async sendVisitors(): Promise<readonly string[]> {
    const { site } = this;
    const [, own] = /src (\S+)/.exec(await site.sh(site.client, `ip route get ${site.address}`)) ?? [];
    for (const [host, route] of [
      [site.client, "local 10.9.0.0/16 dev lo"],
      [site.router, `10.9.0.0/16 via ${own}`],
    ] as const)
      await site.change(host, `ip route add ${route}`, `ip route del ${route}`, this.#undo);
    const script = join(import.meta.dirname, "visitors.script.ts");
    return await this.keepRunning(site.client, [process.execPath, script, site.address, "50"]);
  }

  /** Opens a connection to the source, and closes it when `afterMove` has returned. That runs once the target has the address. */
  async holdDrain(afterMove: () => Promise<void>): Promise<void> {
    const { site } = this;
    const script = `net.connect(${this.service.port}, "${site.address}", () => console.log("open"))`;
    const [program = "", ...args] = [...site.inside(site.client), process.execPath, "-e", script];
    const child = spawn(program, args, { stdio: ["ignore", "pipe", "inherit"] });
    await once(child.stdout, "data");
    const held = (async () => {
      await using _connection = { [Symbol.asyncDispose]: async () => void (await killed(child)) };
      await until("the move", withinMs, async () => (await site.holder()) === site.target);
      await afterMove();
    })();
    // The end of the cell reports a failure.
    held.catch(() => undefined);
    this.#undo.defer(() => held);
  }

  /** Adds a chain of nftables. It stays until the result or the scene is disposed. */
  async filter(host: string, family: "inet" | "bridge", hook: string, rule: string): Promise<AsyncDisposable> {
    const undo = this.#undo.use(new AsyncDisposableStack());
    const table = `table ${family} situation`;
    const chain = `chain only { type filter hook ${hook} priority 0; ${rule}; }`;
    await this.site.change(host, `nft '${table} { ${chain}; }'`, `nft delete ${table}`, undo);
    return undo;
  }

  /** Starts a client that asks again and again. Returns its growing log: the names that answer, and the failures. */
  visit(client: string): Promise<readonly string[]> {
    return this.keepRunning(client, [...this.service.client(this.site.address), `${visitEveryMs}`]);
  }

  /** Returns the growing list of the program's lines, once it has a few. */
  async keepRunning(host: string, command: readonly string[]): Promise<readonly string[]> {
    const [program = "", ...args] = [...this.site.inside(host), ...command];
    const child = spawn(program, args, { stdio: ["ignore", "pipe", "inherit"] });
    this.#undo.defer(async () => void (await killed(child)));
    const lines: string[] = [];
    createInterface(child.stdout).on("line", (line) => lines.push(line));
    await until(`the output of ${command.join(" ")}`, withinMs, () => lines.length >= linesMin);
    return lines;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#undo.disposeAsync();
  }
}
