/**
 * A simulated provider: its machines, its addresses, and how it moves them. It imports nothing of baton.
 *
 * The edge has two nodes for each direction, and a client's port selects them. A move changes these four parts at the times
 * that the knob `flip` names. The API shows the new holder only afterwards.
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
  /** Time from the last step until the API shows the new holder. */
  confirmMs: number;
  /** What becomes of packets of a machine without a public address: another public one, or the router's with connection tracking. */
  unmapped: "drop" | "alias" | "snat";
  /** Whether the firewall in front of each machine drops segments outside the TCP window that it knows. */
  windows: "checked" | "ignored";
  /** How the next requests for a move are answered. `hang` carries it out, and never answers. Then they are accepted. */
  answers: ("refuse" | "throttle" | "hang")[];
}

export class Cloud {
  readonly machines: readonly Machine[];
  readonly addresses: readonly CloudAddress[];
  readonly knobs: Knobs = {
    flip: "clean",
    delayMs: 0,
    confirmMs: 500,
    unmapped: "drop",
    windows: "checked",
    answers: [],
  };
  /** The newest requests for a move, as "203.0.113.10 10.77.0.12". */
  readonly requests: string[] = [];
  readonly #onChange: () => void;

  constructor({ machines, addresses }: CloudPlan, onChange: () => void) {
    this.machines = machines;
    this.addresses = addresses.map((address) => ({ ...address, holder: undefined, edge: {} }));
    this.#onChange = onChange;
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
    if (address.holder === undefined || address.holder === to) {
      take([0, parts, "new"]);
      confirm();
      return;
    }
    const steps: readonly Step[] = flips[flip];
    for (const step of steps) setTimeout(() => take(step), delayMs + step[0]);
    const last = steps.at(-1);
    if (last !== undefined) setTimeout(confirm, delayMs + last[0] + confirmMs);
  }
}
