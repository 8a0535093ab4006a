/**
 * A network namespace that is connected with the host's network by one link, which can be cut. After a cut, all packets
 * on the link are dropped without an error. Processes inside keep running and can reach each other.
 */
import { runCommand, tryCommand } from "../../services/lab/command.ts";
import type { Place } from "./tracker-cluster.ts";

const link = "baton-cut0";
/** Each side has two hosts. baton would move a shard whose copies have the same IP address. */
const outside = ["10.78.99.1", "10.78.99.2"] as const;
const inside = ["10.78.99.5", "10.78.99.6"] as const;
const drop = `
  table inet cut {
    chain arriving { type filter hook input priority 0; iifname "eth0" drop; }
    chain leaving { type filter hook output priority 0; oifname "eth0" drop; }
  }`;

type Side = readonly [Place, Place];

function sideOf([first, second]: readonly [string, string], command: readonly string[]): Side {
  return [
    { inside: command, host: first },
    { inside: command, host: second },
  ];
}

export class CutNetwork implements AsyncDisposable {
  readonly outside: Side = sideOf(outside, []);
  readonly inside: Side;
  readonly #name: string;

  private constructor(name: string) {
    this.#name = name;
    this.inside = sideOf(inside, ["ip", "netns", "exec", name]);
  }

  /** First removes what a killed run has left under this name. */
  static async create(name: string): Promise<CutNetwork> {
    const network = new CutNetwork(name);
    await network.#remove();
    try {
      await runCommand("ip", ["netns", "add", name]);
      await runCommand("ip", ["link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", name]);
      for (const host of outside) await runCommand("ip", ["address", "add", `${host}/29`, "dev", link]);
      await runCommand("ip", ["link", "set", link, "up"]);
      for (const host of inside) await network.#run("ip", "address", "add", `${host}/29`, "dev", "eth0");
      await network.#run("ip", "link", "set", "eth0", "up");
      await network.#run("ip", "link", "set", "lo", "up");
    } catch (error) {
      await network.#remove();
      throw error;
    }
    return network;
  }

  async cut(): Promise<void> {
    await this.#run("nft", drop);
  }

  async heal(): Promise<void> {
    await this.#run("nft", "delete table inet cut");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#remove();
  }

  async #run(...command: readonly string[]): Promise<void> {
    await runCommand("ip", ["netns", "exec", this.#name, ...command]);
  }

  /** Deleting one end of the link deletes both. */
  async #remove(): Promise<void> {
    await tryCommand("ip", ["link", "delete", link]);
    await tryCommand("ip", ["netns", "delete", this.#name]);
  }
}
