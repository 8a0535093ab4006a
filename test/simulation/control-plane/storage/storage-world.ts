/** A world whose hosts have disks, and whose instances have joined with a reusable token, as those of an autoscaling group do. */
import type { ReusableToken } from "../../../../src/cluster/authority/reusable-token.ts";
import { troubleLists, withCause } from "../../../../src/core/api/cause.ts";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { NodeStatus } from "../../../../src/core/node/status.ts";
import type { Clock } from "../../../../src/runtime/clock.ts";
import type { DiskWatch } from "../../../../src/runtime/disk-watch.ts";
import { type KvPath, MemoryKv } from "../../../support/memory-kv.ts";
import { SimulatedAuthority } from "../../../support/simulated-authority.ts";
import type { SimulatedCoordinator, SimulatedCoordinatorOptions } from "../../../support/simulated-coordinator.ts";
import { quietLog } from "../../../support/tracker.ts";
import type { Random } from "../../random.ts";
import type { Layout } from "../layout.ts";
import { SimulatedNode } from "../node.ts";
import { World } from "../world.ts";
import { Disk } from "./disk.ts";
import { loadDiskCode, type Process, type StartProcess } from "./disk-code.ts";
import { FlowList } from "./flow-list.ts";
import { History } from "./history.ts";

export const groupPrefix = "web-";
const forgetAfterMs = 10_000;
const reportMs = 1_000;

export class StorageWorld extends World {
  declare readonly agents: Instance[];
  readonly list = new FlowList(this.clock);
  readonly history = new History(this.clock);
  /** The instance that has the copy of the shard. */
  hosting: Instance | undefined;
  readonly #startProcess: StartProcess;
  /** By host: its present disk, and its newest process. */
  readonly #disks = new Map<string, Disk>();
  readonly #processes = new Map<string, Process & { readonly watch: DiskWatch }>();
  #disksMade = 0;
  /** Its records are in a store without faults. */
  readonly #authority = new SimulatedAuthority(new MemoryKv(this.clock), this.clock);
  #token: ReusableToken | undefined;

  static async create(layout: Layout, random: Random): Promise<StorageWorld> {
    const world = new StorageWorld(layout, random, await loadDiskCode());
    world.#token = await world.#authority.createToken({ prefix: groupPrefix, limit: 10, forgetAfterMs });
    for (const name of layout.instances) await world.clock.finish("a join", world.#join(name));
    return world;
  }

  private constructor(layout: Layout, random: Random, startProcess: StartProcess) {
    super(layout, random, (world, name, number) => new Instance(world as StorageWorld, name, number));
    this.#startProcess = startProcess;
  }

  /** Undefined if there are three control hosts. The store then works without any one disk. */
  get storeHost(): string | undefined {
    return this.layout.coordinators.length === 1 ? this.layout.coordinators[0] : undefined;
  }

  get livingAgents(): readonly Instance[] {
    return this.agents.filter(({ hasPower }) => hasPower);
  }

  diskOf(host: string): Disk {
    return this.#disks.get(host) ?? this.replaceDisk(host);
  }

  replaceDisk(host: string): Disk {
    const disk = new Disk(`/disk${++this.#disksMade}/baton`, this.clock);
    this.#disks.set(host, disk);
    return disk;
  }

  /** The process ends with its clock. */
  startProcess(host: string, clock: Clock): Process {
    const process = this.#startProcess(this.diskOf(host), clock);
    const watch = new process.code.DiskWatch([process.disk.directory], quietLog);
    this.#processes.set(host, { ...process, watch });
    return process;
  }

  diskTroubleOf(host: string): string | undefined {
    return this.#processes.get(host)?.watch.trouble;
  }

  hostCopy(instance: Instance): void {
    const process = this.#processes.get(instance.name);
    this.hosting = instance;
    if (process !== undefined) void this.list.keepIn(process);
  }

  /** A client's connection gets into the history, and into the stream of the list. */
  connect(instance: Instance, address: IpAddress): void {
    instance.noteConnection(address);
    this.#atStore(() => this.list.add());
  }

  /** The group starts an instance with a new name. */
  async scaleOut(): Promise<Instance> {
    const instance = new Instance(this, `${groupPrefix}${this.agents.length + 1}`, 11 + this.agents.length);
    await this.#join(instance.name);
    this.agents.push(instance);
    this.nodes.push(instance);
    instance.start();
    return instance;
  }

  /** The group ends an instance without a warning. */
  terminate(instance: Instance): void {
    instance.cutPower();
    instance.reboot();
    const [heir] = this.livingAgents;
    if (this.hosting === instance && heir !== undefined) this.hostCopy(heir);
  }

  /** Whether the leader has forgotten and revoked the instance. From then on no coordinator admits it. */
  isForgotten({ name }: Instance): boolean {
    if (this.#authority.revoked.includes(name)) this.revoked.add(name);
    return this.revoked.has(name);
  }

  override troubleOf(name: string): string | undefined {
    return this.diskTroubleOf(name) ?? super.troubleOf(name);
  }

  protected override storePath(host: string, clock: Clock): KvPath {
    const path = super.storePath(host, clock);
    return { ...path, request: (deliver) => path.request(() => this.#atStore(deliver)) };
  }

  protected override equip(name: string, clock: Clock): SimulatedCoordinatorOptions["settings"] {
    const { code, disk } = this.startProcess(name, clock);
    if (name === this.storeHost)
      this.storeServer.probeDisk = async () => ({ trouble: await code.probeDisks([disk.directory]), freeBytes: 1e10 });
    const isFit = ({ name: host, hasCrashed }: SimulatedCoordinator): boolean =>
      !hasCrashed && this.troubleOf(host) === undefined;
    return {
      ephemeralHosts: () => this.#authority.hosts,
      shouldYield: () => this.diskTroubleOf(name) !== undefined && [...this.coordinators.values()].some(isFit),
    };
  }

  override [Symbol.dispose](): void {
    super[Symbol.dispose]();
    this.#authority[Symbol.dispose]();
    this.list[Symbol.dispose]();
  }

  /** A single NATS server answers nothing while one of its writes waits. */
  #atStore(work: () => void): void {
    if (this.storeHost === undefined) work();
    else this.diskOf(this.storeHost).write(work);
  }

  async #join(name: string): Promise<void> {
    const answer = this.#token && (await this.#authority.join(this.#token, name));
    if (answer !== "joined") throw new Error(`${name} can't join: ${answer}`);
  }
}

/** Its agent runs the real watch of its disk, and the real sender of connection events. */
export class Instance extends SimulatedNode {
  noteConnection!: (address: IpAddress) => void;
  readonly #world: StorageWorld;

  constructor(world: StorageWorld, name: string, number: number) {
    super(world, name, "agent", number);
    this.#world = world;
  }

  override start(): void {
    const world = this.#world;
    super.start();
    world.startProcess(this.name, this.clock);
    this.noteConnection = world.history.senderOf(this.name, this.clock);
    if ((world.hosting ?? this) === this) world.hostCopy(this);
    this.clock.every(reportMs, () => this.report());
  }

  override status(): NodeStatus {
    const trouble = this.#world.diskTroubleOf(this.name);
    return { ...super.status(), ...troubleLists(withCause("disk", trouble === undefined ? [] : [trouble])) };
  }
}
