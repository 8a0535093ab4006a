/**
 * A simulated provider: its machines, its addresses, and how it moves them. It imports nothing of baton.
 *
 * The edge has two nodes for each direction, and a client's port selects them. A move changes these four parts at the times
 * that the knob `flip` names. By default it follows what AWS documents: the API answers before the packets move, and open
 * security groups track nothing.
 */

export interface Machine extends Attachment {
  readonly name: string;
  /** A second device, for floating addresses. */
  readonly uplink?: Attachment;
}

export interface Attachment {
  /** Its port at a bridge. */
  readonly port: string;
  readonly linkAddress: string;
  readonly addresses: readonly string[];
}

/** The edge translates an `elastic` address to a private one, and routes the others. */
export type AddressKind = "elastic" | "secondary" | "floating";

export interface CloudPlan {
  readonly fabricNamespace: string;
  readonly machines: readonly Machine[];
  readonly addresses: readonly { readonly ip: string; readonly kind: AddressKind }[];
}

export const parts = ["in0", "in1", "out0", "out1"] as const;
export type Part = (typeof parts)[number];

export interface CloudAddress {
  readonly ip: string;
  readonly kind: AddressKind;
  /** The private address that the API shows. */
  holder: string | undefined;
  /** The private address on which each part of the edge acts. */
  readonly edge: Partial<Record<Part, string | undefined>>;
}

type Step = readonly [atMs: number, parts: readonly Part[], to: "new" | "old" | "none"];

// biome-ignore format: one line for each kind of flip
export const flips = {
  clean: [[300, parts, "new"]],
  gap: [[300, parts, "none"], [2_300, parts, "new"]],
  "in-first": [[300, ["in0", "in1"], "new"], [2_300, ["out0", "out1"], "new"]],
  "out-first": [[300, ["out0", "out1"], "new"], [2_300, ["in0", "in1"], "new"]],
  split: [[300, ["in0", "out0"], "new"], [2_300, ["in1", "out1"], "new"]],
  flap: [[300, parts, "new"], [1_300, parts, "old"], [2_300, parts, "new"]],
  never: [],
} as const satisfies Record<string, readonly Step[]>;

export interface Knobs {
  flip: keyof typeof flips;
  /** Time before the first step of a move. */
  delayMs: number;
  /** Time from the last step until the API shows the new holder. `early`: it does so at the request. */
  confirmMs: number | "early";
  /** What becomes of packets of a machine without a public address: another public one, or the router's with connection tracking. */
  unmapped: "drop" | "alias" | "snat";
  /** Private addresses that have a public one of their own, as the API shows. An elastic address replaces it. */
  ownPublic: string[];
  /** Whether the security groups track connections. The firewall for floating addresses always does. */
  groups: "open" | "tracked";
  /** Whether a firewall that tracks connections drops segments outside the TCP window that it knows. */
  windows: "checked" | "ignored";
  /** How the next requests for a move are answered. `hang` carries it out, and never answers. Then they are accepted. */
  answers: ("refuse" | "throttle" | "hang")[];
}

/** What a test may ask for besides knobs. `move` and `arrive` name an address. */
export interface Orders {
  readonly move?: string;
  readonly to?: string;
  readonly arrive?: string;
}

export const defaultKnobs: Readonly<Knobs> = {
  flip: "clean",
  delayMs: 4_000,
  confirmMs: "early",
  unmapped: "drop",
  ownPublic: [],
  groups: "open",
  windows: "checked",
  answers: [],
};

/** The public address that a private one has of its own. */
export const aliasOf = (own: string): string => `203.0.113.${100 + Number(own.split(".")[3])}`;

export interface Instance {
  /** A stopped machine has no network. */
  state: "running" | "stopped";
  type: string;
}

export class Cloud {
  readonly machines: readonly Machine[];
  readonly addresses: readonly CloudAddress[];
  readonly knobs: Knobs = structuredClone(defaultKnobs);
  /** By the machine's name. */
  readonly instances: ReadonlyMap<string, Instance>;
  /** The newest requests for a move, as "203.0.113.10 10.77.0.12". */
  readonly requests: string[] = [];
  readonly #onChange: () => void;

  constructor({ machines, addresses }: CloudPlan, onChange: () => void) {
    this.machines = machines;
    this.addresses = addresses.map((address) => ({ ...address, holder: undefined, edge: {} }));
    this.instances = new Map(machines.map(({ name }) => [name, { state: "running", type: "t3.small" }]));
    this.#onChange = onChange;
  }

  setState(instance: Instance, state: Instance["state"]): void {
    instance.state = state;
    this.#onChange();
  }

  machineWith(own: string | undefined): Machine | undefined {
    return this.machines.find(({ addresses }) => own !== undefined && addresses.includes(own));
  }

  /** A request through the API. */
  request(address: CloudAddress, to: string): "accept" | Knobs["answers"][number] {
    if (this.requests.push(`${address.ip} ${to}`) > 1_000) this.requests.shift();
    const answer = this.knobs.answers.shift() ?? "accept";
    if (answer === "accept" || answer === "hang") this.move(address, to);
    return answer;
  }

  /** Ends the delay of a move that the API shows already. */
  arrive(address: CloudAddress): void {
    for (const part of parts) address.edge[part] = address.holder;
    this.#onChange();
  }

  /** The first assignment takes effect at once. */
  move(address: CloudAddress, to: string | undefined): void {
    const { flip, delayMs, confirmMs } = this.knobs;
    const owners = { new: to, old: address.holder, none: undefined };
    const take = ([, changed, owner]: Step): void => {
      for (const part of changed) address.edge[part] = owners[owner];
      this.#onChange();
    };
    const confirm = (): void => {
      address.holder = to;
    };
    if (address.holder === to) return;
    if (address.kind === "elastic") this.knobs.ownPublic = this.knobs.ownPublic.filter((own) => own !== to);
    if (address.holder === undefined) {
      take([0, parts, "new"]);
      confirm();
      return;
    }
    const steps: readonly Step[] = flips[flip];
    for (const step of steps) setTimeout(() => take(step), delayMs + step[0]);
    const last = steps.at(-1);
    if (last === undefined) return;
    if (confirmMs === "early") confirm();
    else setTimeout(confirm, Math.max(0, delayMs + last[0] + confirmMs));
  }
}
