/**
 * Notices that another program has removed elements from sets whose whole content this process writes. It counts the elements
 * after transactions of other programs, and so rarely that a busy program costs little processor time.
 */
import { processorMs } from "../../../runtime/processor-budget.ts";
import type { TableObjects } from "../../dataplane/nft/table-update.ts";
import { KernelError } from "../kernel-error.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { streamSetKeys } from "./set-elements.ts";

/** The pause after a count is this many times as long as the count. */
const pauseFactor = 50;

export class ElementWatch {
  readonly #netlink: NetlinkSocket;
  readonly #tables: () => Iterable<readonly [table: string, objects: TableObjects]>;
  #isInDoubt = false;
  #isDamaged = false;
  #dueMs = 0;

  constructor(netlink: NetlinkSocket, tables: () => Iterable<readonly [table: string, objects: TableObjects]>) {
    this.#netlink = netlink;
    this.#tables = tables;
  }

  /** Call it after a transaction of another program. */
  doubt(): void {
    this.#isInDoubt = true;
  }

  /** Call it after writing all elements again. */
  accept(): void {
    this.#isDamaged = false;
  }

  /** `atOnce` ends the pause. */
  hasChanged(atOnce: boolean): boolean {
    const isDue = this.#isInDoubt && (atOnce || performance.now() >= this.#dueMs);
    if (this.#isDamaged || !isDue) return this.#isDamaged;
    const beforeMs = processorMs();
    this.#isDamaged = [...this.#tables()].some(([table, { elements = new Map() }]) =>
      [...elements].some(([set, { size }]) => this.#count(table, set) < size),
    );
    this.#isInDoubt = false;
    this.#dueMs = performance.now() + pauseFactor * (processorMs() - beforeMs);
    return this.#isDamaged;
  }

  #count(table: string, set: string): number {
    try {
      return [...streamSetKeys(this.#netlink, table, set)].length;
    } catch (error) {
      if (error instanceof KernelError && error.errno === "ENOENT") return 0;
      throw error;
    }
  }
}
