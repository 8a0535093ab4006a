/** How `baton addresses take` talks to the agent of its host: by two files in the state directory, which only root can write. */
import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { type IpAddress, parseIpAddress } from "../../core/flow/address.ts";
import { listDurableFiles, readDurableFile, removeDurableFile, writeDurableFile } from "../../runtime/durable-file.ts";
import type { MirroredFolder } from "../../runtime/file-mirror.ts";
import { claimDirectoryIn } from "./claim-file.ts";

export interface TakeRequest {
  readonly address: IpAddress;
  readonly isForced: boolean;
}

/** The agent ignores an older request, whose command may have been killed. */
export const takeDeadlineMs = 20_000;

export function takeRequestFolder(stateDirectory: string): MirroredFolder {
  return { directory: claimDirectoryIn(stateDirectory), covers: (name) => /\.(?:take|force|answer)$/.test(name) };
}

export class TakeRequests {
  readonly #directory: string;

  constructor(stateDirectory: string) {
    this.#directory = claimDirectoryIn(stateDirectory);
  }

  /** Disposing of the result withdraws the request. */
  put({ address, isForced }: TakeRequest, nowMs: number): Disposable {
    const request = this.#file(address, isForced ? "force" : "take");
    const answer = this.#file(address, "answer");
    const remove = (): void => {
      for (const file of [request, answer]) rmSync(file, { force: true });
    };
    remove();
    mkdirSync(this.#directory, { recursive: true, mode: 0o700 });
    writeDurableFile(request, String(nowMs));
    return { [Symbol.dispose]: remove };
  }

  /** Returns each request once. */
  collect(nowMs: number): TakeRequest[] {
    return listDurableFiles(this.#directory).flatMap((name) => {
      const [, text = "", kind] = /^(.+)\.(take|force)$/.exec(name) ?? [];
      const address = parseIpAddress(text);
      const file = join(this.#directory, name);
      if (address === undefined) return [];
      const ageMs = nowMs - Number(readDurableFile(file));
      removeDurableFile(file);
      return Math.abs(ageMs) < takeDeadlineMs ? { address, isForced: kind === "force" } : [];
    });
  }

  /** `refusal` is empty if the host has the address. */
  answer(address: IpAddress, refusal: string): void {
    writeDurableFile(this.#file(address, "answer"), refusal);
  }

  answerTo(address: IpAddress): string | undefined {
    return readDurableFile(this.#file(address, "answer"));
  }

  #file(address: IpAddress, kind: "take" | "force" | "answer"): string {
    return join(this.#directory, `${address}.${kind}`);
  }
}
