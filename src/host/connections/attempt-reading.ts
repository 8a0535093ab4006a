/** Reads what the rules of dataplane/nft/attempt-rules.ts have noted. */
import type { Attempt, AttemptNotes } from "../../core/clients/attempts.ts";
import type { PastConnections } from "../../core/clients/baseline.ts";
import type { AddressFamily, IpAddress } from "../../core/flow/address.ts";
import type { Port } from "../../core/flow/port.ts";
import { portOfElement } from "../dataplane/agent/untracked-ports.ts";
import { type AttemptSet, attemptSetName, attemptSets } from "../dataplane/nft/attempt-rules.ts";
import { familyWords } from "../dataplane/nft/rule-family.ts";
import { KernelError } from "../kernel/kernel-error.ts";
import type { NetlinkSocket } from "../kernel/netlink/netlink.ts";
import { type SetElement, streamSetElements } from "../kernel/nftables/set-elements.ts";
import { addressFromRaw } from "../kernel/routing/rtnetlink.ts";

/** A protocol and a port take four bytes each in a key. */
const portBytes = 8;
/** Removed elements take room for a second, so a set may be full although a reading has fewer. */
const fullShare = 0.5;

/** The sets of one table and family. It reads each set once, when it is first needed. They are empty while the rules are missing. */
export class AttemptReading {
  readonly #netfilter: NetlinkSocket;
  readonly #table: string;
  readonly #family: AddressFamily;
  readonly #addressBytes: number;
  readonly #sets = new Map<AttemptSet, ReadonlyMap<IpAddress | undefined, readonly SetElement[]>>();
  #isOverflowing = false;

  constructor(netfilter: NetlinkSocket, table: string, family: AddressFamily) {
    this.#netfilter = netfilter;
    this.#table = table;
    this.#family = family;
    this.#addressBytes = family === 4 ? 4 : 16;
  }

  /** It reads the sets in the order in which attempts pass them, so that none is missed. */
  notesOf(address: IpAddress): AttemptNotes {
    const attemptsIn = (set: AttemptSet): Attempt[] =>
      this.#atPorts(set, address).flatMap(({ key, port, rest }) => {
        const sender = addressFromRaw(rest.subarray(0, this.#addressBytes));
        return sender === undefined ? [] : { id: String.fromCharCode(...key), sender, port };
      });
    return {
      waiting: attemptsIn("waiting"),
      open: attemptsIn("open"),
      rejected: attemptsIn("rejected"),
      answered: new Map(this.#atPorts("answered", address).map(({ port, packets }) => [port, packets])),
      reachedAgoMs: this.#elements("reached", address)[0]?.ageMs,
      isOverflowing: this.#isOverflowing,
    };
  }

  servedAt(address: IpAddress): PastConnections[] {
    return this.#atPorts("served", address).flatMap(({ port, rest, packets }) => {
      const sender = addressFromRaw(rest);
      return sender === undefined ? [] : { sender, port, count: packets };
    });
  }

  /**
   * For each port, the time since a new client last arrived at a device of the address's network. The host's own containers and the
   * clients that it routes arrive at other devices.
   */
  arrivalsAt(address: IpAddress, isOfNetwork: (device: string) => boolean): Map<Port, number> {
    const arrivals = this.#atPorts("arrived", address)
      .filter(({ rest }) => isOfNetwork(Buffer.from(rest).toString().replace(/\0.*/s, "")))
      .sort((one, other) => other.ageMs - one.ageMs);
    return new Map(arrivals.map(({ port, ageMs }) => [port, ageMs]));
  }

  #atPorts(set: AttemptSet, address: IpAddress): (SetElement & { port: Port; rest: Uint8Array })[] {
    return this.#elements(set, address).flatMap((element) => {
      const port = portOfElement(element.key.subarray(this.#addressBytes));
      return port === undefined ? [] : { ...element, port, rest: element.key.subarray(this.#addressBytes + portBytes) };
    });
  }

  #elements(set: AttemptSet, address: IpAddress): readonly SetElement[] {
    const byAddress =
      this.#sets.get(set) ??
      Map.groupBy(this.#read(set), ({ key }) => addressFromRaw(key.subarray(0, this.#addressBytes)));
    this.#sets.set(set, byAddress);
    return byAddress.get(address) ?? [];
  }

  #read(set: AttemptSet): SetElement[] {
    try {
      const elements = [
        ...streamSetElements(this.#netfilter, this.#table, attemptSetName(familyWords[this.#family], set)),
      ];
      if (set === "waiting" || set === "rejected")
        this.#isOverflowing ||= elements.length >= fullShare * attemptSets[set].size;
      return elements;
    } catch (error) {
      if (error instanceof KernelError && error.errno === "ENOENT") return [];
      throw error;
    }
  }
}
