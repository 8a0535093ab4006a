/** Two hosts with keepalived, their servers and a scenario's traits, with or without baton. */
import { appendFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setSessionNice } from "../../services/lab/process.ts";
import { Baton } from "./baton.ts";
import { has, keepalivedFiles, textOf } from "./keepalived.ts";
import { type Host, hosts, layoutOf, other, ports } from "./layout.ts";
import { Machines } from "./machines.ts";
import { isListening } from "./sockets.ts";
import type { Place, Server } from "./trait.ts";
import { type PairPlan, traitsOf } from "./traits.ts";

const serverScript = join(import.meta.dirname, "server.script.ts");
const stateWithinMs = 20_000;
/** An agent sends 20 test packets in this time. */
const staggerMs = 5_000;

/** Like Promise.all, but no work continues after a failure, when the namespaces are removed. */
export async function together(work: readonly Promise<unknown>[]): Promise<void> {
  await Promise.allSettled(work);
  await Promise.all(work);
}

export class Pair implements AsyncDisposable {
  readonly machines: Machines;
  readonly baton: Baton | undefined;
  readonly scenario: PairPlan;
  holder: Host = "a";
  /** The host that `baton floating drain` has drained. */
  drained: Host | undefined;
  movedAtMs = 0;
  readonly #priorities = { a: 200, b: 200 };

  constructor(scenario: PairPlan, program: string | undefined, directory: string, signal: AbortSignal) {
    this.scenario = scenario;
    this.machines = new Machines(layoutOf(scenario.family), directory, signal);
    this.baton = program === undefined ? undefined : new Baton(program, this.machines);
  }

  get standby(): Host {
    return other(this.holder);
  }

  place(host: Host): Place {
    const layout = layoutOf(this.scenario.family);
    return {
      ...layout,
      host,
      address: layout.at(
        has(this.scenario, "routed") || has(this.scenario, "otherNetwork") ? "provider" : "outer",
        "floating",
      ),
      file: (name) => this.machines.file(host, name),
      namespace: (machine) => this.machines.namespace(machine),
      server: (name, address, port) => `'${process.execPath}' '${serverScript}' ${name} ${address} ${port}`,
    };
  }

  /** baton comes last, as on a pair that is in use. */
  async start(): Promise<void> {
    const { scenario, machines } = this;
    await machines.build();
    if (has(scenario, "atFar")) await machines.sh("far", textOf(scenario, "atFar", this.place("a")));
    if (has(scenario, "atRouter")) await machines.sh("router", textOf(scenario, "atRouter", this.place("a")));
    await together([
      this.#serve(traitsOf(scenario).flatMap((trait) => trait.otherServers?.(this.place("a")) ?? [])),
      ...hosts.map((host) => this.#boot(host, true)),
    ]);
    // `init` takes an address that keepalived does not list only while keepalived does not run.
    const isEarly = scenario.init && has(scenario, "routed");
    if (isEarly) await together(hosts.map((host) => this.#configure(host)));
    await this.startKeepalived("a", "higher");
    await this.startKeepalived("b", "lower");
    await this.untilHeldBy("a");
    if (!isEarly) await together(hosts.map((host) => this.#configure(host)));
    const standby = this.baton?.start(this.place("b")) ?? Promise.resolve();
    if (has(scenario, "staggered")) await standby.then(() => machines.pass(staggerMs));
    await together([standby, this.baton?.start(this.place("a")) ?? Promise.resolve()]);
    await this.#untilAgentsReady();
  }

  async bootAgain(host: Host): Promise<void> {
    this.baton?.noteBoot(host);
    await this.#boot(host, false);
    await this.baton?.start(this.place(host));
    // A reboot ends a drain, unless it was the other host's or a mover's commands have made it.
    if (this.drained === host && !has(this.scenario, "routed")) this.drained = undefined;
    await this.resume();
    await this.#untilAgentsReady();
    await this.startKeepalived(host, "lower");
  }

  async resume(): Promise<void> {
    if (this.drained !== undefined) await this.baton?.floating(this.place(this.drained), "resume");
    this.drained = undefined;
  }

  /** The most packets that one firewall has logged since the last call. */
  async takeLogged(): Promise<number> {
    if (!has(this.scenario, "logged")) return 0;
    const counts = await Promise.all(
      hosts.map((host) => this.machines.sh(host, textOf(this.scenario, "logged", this.place(host)))),
    );
    return Math.max(...counts.map(Number));
  }

  async loadRules(host: Host): Promise<void> {
    await this.machines.sh(host, `nft -f ${this.place(host).file("nftables.conf")}`);
  }

  /** `priority` is relative to that of the other host. */
  async startKeepalived(host: Host, priority: "higher" | "lower"): Promise<void> {
    const place = this.place(host);
    const { file } = place;
    this.#priorities[host] = this.#priorities[other(host)] + (priority === "higher" ? 2 : -2);
    for (const [name, text] of Object.entries(keepalivedFiles(this.scenario, place, this.#priorities[host])))
      writeFileSync(file(name), text);
    appendFileSync(file("keepalived.log"), "Entering INIT STATE\n");
    const files = `-f ${file("keepalived.conf")} -p ${file("run/keepalived.pid")} -r ${file("run/vrrp.pid")}`;
    // On a busy machine, late adverts would move the address in only one of the two pairs.
    setSessionNice(
      this.machines.start(host, "keepalived", `keepalived --dont-fork --log-console --no-syslog --vrrp ${files}`),
      -15,
    );
    await this.untilState(host, "BACKUP", "MASTER");
  }

  stateOf(host: Host): string {
    const log = readFileSync(this.machines.file(host, "keepalived.log"), "utf8");
    return log.match(/(?<=Entering )\w+(?= STATE)/g)?.at(-1) ?? "";
  }

  async untilState(host: Host, ...states: string[]): Promise<void> {
    const what = `keepalived at ${host} to be ${states.join(" or ")}`;
    await this.machines.until(what, () => states.includes(this.stateOf(host)), stateWithinMs);
  }

  async untilHeldBy(host: Host, withinMs = stateWithinMs): Promise<void> {
    await this.machines.until(`keepalived at ${host} to be MASTER`, () => this.stateOf(host) === "MASTER", withinMs);
    this.holder = host;
    this.movedAtMs = performance.now();
  }

  /** Writes each host's state beside its logs. */
  async record(): Promise<void> {
    const ip = `ip -${this.scenario.family}`;
    for (const place of hosts.map((host) => this.place(host))) {
      const state = {
        "ruleset.nft": this.machines.sh(place.host, "nft list ruleset").catch(String),
        "network.txt": this.machines
          .sh(place.host, `${ip} address; ${ip} rule; ${ip} route show table all; ${ip} neighbour; ss -tuan`)
          .catch(String),
        "floating.json": this.baton?.floating(place, "list --json").catch(String),
      };
      mkdirSync(place.file(""), { recursive: true });
      for (const [name, text] of Object.entries(state))
        if (text !== undefined) writeFileSync(place.file(name), await text);
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.machines[Symbol.asyncDispose]();
  }

  async #boot(host: Host, isFirst: boolean): Promise<void> {
    const { scenario, machines } = this;
    const place = this.place(host);
    await machines.powerOn(host, has(scenario, "container"));
    rmSync(place.file("run"), { recursive: true, force: true });
    mkdirSync(place.file("run"));
    if (isFirst) writeFileSync(place.file("nftables.conf"), `flush ruleset\n${textOf(scenario, "rules", place)}`);
    await machines.sh(
      host,
      `sysctl -qw net.ipv${scenario.family}.ip_nonlocal_bind=1\n${textOf(scenario, "boot", place)}`,
    );
    await this.loadRules(host);
    if (!isFirst) await this.baton?.loadGate(place);
    if (scenario.keep && !this.baton?.hasPlanned && (await machines.sh(host, "nft list tables")).includes("baton_gate"))
      throw new Error("the boot gate was loaded without a drain");
    await machines.connect(host, true);
    await this.#serve([
      { machine: host, port: ports.server, command: place.server(host, place.address, ports.server) },
      ...traitsOf(scenario).flatMap((trait) => trait.servers?.(place) ?? []),
    ]);
  }

  async #serve(servers: readonly Server[]): Promise<void> {
    for (const { machine, command, port } of servers) {
      this.machines.start(machine, "server", command);
      const target = {
        namespace: this.machines.namespace(machine),
        address: layoutOf(this.scenario.family).loopback,
        port,
      };
      await this.machines.until(`port ${port} at ${machine}`, () => isListening(target));
    }
  }

  async #configure(host: Host): Promise<void> {
    const { baton, scenario } = this;
    if (baton === undefined) return;
    const place = this.place(host);
    const entries = [
      { address: place.address, peer: place.at(has(this.scenario, "innerPeers") ? "inner" : "outer", other(host)) },
    ];
    if (has(this.scenario, "innerGateway"))
      entries.push({ address: place.at("inner", "floating"), peer: place.at("inner", other(host)) });
    if (scenario.init) await baton.init(place, entries, entries.length > 1 || has(scenario, "routed"));
    else await baton.add(place, entries, scenario.keep);
    // With the default, `floating wait` would take two minutes, and a planned drain would watch the UDP clients for 30 s.
    const udpIdleMs = scenario.events.includes("wait") ? 5_000 : scenario.keep && 10_000;
    const udpIdle = udpIdleMs ? `udpIdleMs: ${udpIdleMs}\n` : "";
    appendFileSync(place.file("baton/agent.yaml"), `${udpIdle}${textOf(scenario, "agent", place)}\n`);
  }

  async #untilAgentsReady(): Promise<void> {
    await together(
      hosts.map(async (host) => await this.baton?.untilReady(this.place(host), has(this.scenario, "mayLetGo"))),
    );
  }
}
