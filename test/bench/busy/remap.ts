/** A cluster on a LAN. Only commands drive it, so another version works too. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Move, run } from "./move.ts";

const address = "10.77.0.100";

export async function openRemap(baton: string, overSeconds: number, name = `busy${process.pid}`): Promise<Move> {
  await using resources = new AsyncDisposableStack();
  const directory = mkdtempSync(join(tmpdir(), "baton-bench-"));
  resources.defer(() => rmSync(directory, { recursive: true, force: true }));
  const lab = (...args: string[]): Promise<string> =>
    run([baton, "lab", ...args, "--name", name], { BATON_LAB_DIRECTORY: directory });
  resources.defer(async () => void (await lab("down")));
  await lab("up", "--edge", "lan", "--instances", "2", "--trackers", "1");
  const variables = await lab("env");
  const command = (...args: string[]): Promise<string> =>
    run(["sh", "-c", `${variables}\nexec "$0" "$@"`, baton, ...args]);
  const owned = resources.move();
  return {
    address,
    namespaces: { source: `${name}-vm-a`, target: `${name}-vm-b`, client: `${name}-client1` },
    show: () => command("addresses"),
    begin: () =>
      command("remap", address, "--to", "vm-b", "--wait", "draining", "--linger=100ms", `--cut-over=${overSeconds}s`),
    async cut() {
      await command("remaps", "cut", address, "--yes");
      await command("remaps", "watch", address);
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}
