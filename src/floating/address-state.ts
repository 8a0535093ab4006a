/** The files in which an agent tells its successor and the command line which addresses it serves. */
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import type { IpAddress } from "../core/flow/address.ts";
import { allPeersMax, type FloatingAddress } from "../host/dataplane/floating/layout.ts";
import { readBootFile, removeBootFile, writeBootFile } from "../runtime/boot-file.ts";
import { addressField } from "../runtime/config-fields.ts";
import { hasDurableFile, listDurableFiles, removeDurableFile } from "../runtime/durable-file.ts";

export interface AddressState {
  readonly pid: number;
  /** The source's last list. */
  readonly wanted: readonly FloatingAddress[];
  /** `wanted`, with the removed addresses and peers that still drain. */
  readonly served: readonly FloatingAddress[];
  readonly numbers: readonly (readonly [IpAddress, number])[];
  /** The kernel has the rules for `served`, and the agent has found all of them needed. */
  readonly isApplied: boolean;
  readonly fault?: string | undefined;
}

/** The source has validated an entry's other fields. */
const entries = z.array(z.looseObject({ address: addressField, peers: z.array(addressField) }));
const stateSchema = z.object({
  pid: z.int(),
  wanted: entries,
  served: entries,
  numbers: z.array(z.tuple([addressField, z.int().min(0).lt(allPeersMax)])),
  isApplied: z.boolean(),
  fault: z.string().optional(),
});

export const forcedDirectoryIn = (stateDirectory: string): string => join(stateDirectory, "floating-forced");

export class AddressStateFiles {
  readonly #file: string;
  /** A directory with an empty file for each address that the agent must remove without a drain. */
  readonly #forced: string;
  #written: string | undefined;

  constructor({ stateDirectory }: { readonly stateDirectory: string }) {
    this.#file = join(stateDirectory, "floating-addresses.json");
    this.#forced = forcedDirectoryIn(stateDirectory);
  }

  /** Undefined if the file is missing or unusable. */
  read(onUnusable?: (message: string) => void): AddressState | undefined {
    try {
      const text = readBootFile(this.#file);
      return text === undefined ? undefined : stateSchema.parse(JSON.parse(text));
    } catch (error) {
      onUnusable?.(`${this.#file} can't be used, so removed addresses and peers don't drain: ${error}`);
      return undefined;
    }
  }

  write(state: AddressState): void {
    const text = `${JSON.stringify(state)}\n`;
    if (text !== this.#written) writeBootFile(this.#file, text);
    this.#written = text;
  }

  force(address: IpAddress): void {
    mkdirSync(this.#forced, { recursive: true, mode: 0o700 });
    writeFileSync(join(this.#forced, address), "");
  }

  withoutForced(addresses: readonly FloatingAddress[]): FloatingAddress[] {
    return addresses.filter(({ address }) => !hasDurableFile(join(this.#forced, address)));
  }

  /** Undoes {@link force} for the address, or for all addresses if none is given. */
  clearForced(address?: IpAddress): void {
    for (const name of address === undefined ? listDurableFiles(this.#forced) : [address])
      removeDurableFile(join(this.#forced, name));
  }

  remove(): void {
    rmSync(this.#forced, { recursive: true, force: true });
    removeBootFile(this.#file);
  }
}
