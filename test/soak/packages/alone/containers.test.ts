/** `npm run test:containers` leaves nothing on the machine when it is interrupted. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { globSync, readFileSync, readlinkSync } from "node:fs";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { repositoryRoot } from "../../../check/files.ts";

const timeout = 15 * 60_000;
const containersAtLeast = 5;

const cgroups = (): string[] =>
  globSync(["/sys/fs/cgroup/baton-t-containers-*", "/sys/fs/cgroup/*/baton-t-containers-*"]);
const listed = (program: string, ...args: string[]): string => execFileSync(program, args, { encoding: "utf8" });

/** The namespaces in which the processes of the machine run, by process. */
function pidNamespaces(): Map<number, string> {
  const entries = globSync("/proc/[0-9]*/ns/pid").flatMap((path): [number, string][] => {
    try {
      return [[Number(path.split("/")[2]), readlinkSync(path)]];
    } catch {
      // The process has ended meanwhile.
      return [];
    }
  });
  return new Map(entries);
}

describe("the container tests", () => {
  it("leave no process, control group, mount or device behind after Ctrl-C", { timeout }, async () => {
    const others = cgroups();
    const own = (): string[] => cgroups().filter((path) => !others.includes(path));
    const devices = listed("ip", "-brief", "link");
    const args = { cwd: repositoryRoot, detached: true, stdio: "ignore" } as const;
    const suite = spawn("npm", ["run", "test:containers", "--", "cluster"], args);
    const ended = once(suite, "exit");
    const interrupt = (): void => {
      if (suite.pid !== undefined && suite.exitCode === null && suite.signalCode === null)
        process.kill(-suite.pid, "SIGINT");
    };
    onTestFinished(interrupt);

    const namespaces = await vi.waitFor(
      () => {
        const files = own().flatMap((path) => globSync(`${path}/*/cgroup.procs`));
        const pids = new Set(files.flatMap((file) => readFileSync(file, "utf8").split("\n").map(Number)));
        const found = new Set([...pidNamespaces()].flatMap(([pid, namespace]) => (pids.has(pid) ? [namespace] : [])));
        expect(found.size).toBeGreaterThanOrEqual(containersAtLeast);
        return found;
      },
      { timeout, interval: 500 },
    );
    interrupt();
    await ended;

    await vi.waitFor(() => expect(own()).toEqual([]), { timeout: 30_000 });
    expect([...pidNamespaces().values()].filter((namespace) => namespaces.has(namespace))).toEqual([]);
    expect(listed("findmnt", "--raw")).not.toMatch(/baton-containers|\/run\/docker|\/run\/data/);
    expect(listed("ip", "-brief", "link")).toBe(devices);
  });
});
