/** Runs library-user.script.ts on a host of a typed cluster. */
import { spawn } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { expect } from "vitest";
import { killed } from "../../support/killed.ts";
import type { TypedCluster } from "../../system/secure/typed-cluster.ts";

export interface LibraryUser extends AsyncDisposable {
  /** Lets the program move its address once. */
  expectWorking(): Promise<void>;
}

export function startLibraryUser(
  cluster: TypedCluster,
  checkout: string,
  identity: string,
  address: string,
): LibraryUser {
  const [program, ...prefix] = cluster.inside("c1");
  const script = [process.execPath, join(import.meta.dirname, "library-user.script.ts"), checkout, identity, address];
  const child = spawn(program, [...prefix, ...script], { stdio: ["pipe", "pipe", "inherit"] });
  // The missing line reports a program that has ended.
  child.stdin.on("error", () => undefined);
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return {
    async expectWorking() {
      child.stdin.write("\n");
      const { value = "null" } = await lines.next();
      expect(JSON.parse(value), `the program with the libraries of ${checkout}\n${cluster.logEnds()}`).toEqual({
        outcomes: ["completed", "completed"],
        action: "remap-create",
        instances: ["vm-a", "vm-b"],
        refusal: "UNKNOWN_ADDRESS",
      });
    },
    [Symbol.asyncDispose]: () => killed(child),
  };
}
