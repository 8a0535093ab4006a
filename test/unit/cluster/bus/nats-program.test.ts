import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, it } from "vitest";
import { natsProgram } from "../../../../src/cluster/bus/nats-program.ts";
import { repositoryRoot } from "../../../check/files.ts";

const root = mkdtempSync(join(tmpdir(), "baton-programs-"));
afterAll(() => rmSync(root, { recursive: true }));

function directoryWith(name: string, script: string): string {
  const directory = join(root, name);
  mkdirSync(directory);
  writeFileSync(join(directory, "nats-server"), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  return directory;
}

const old = directoryWith("old", "echo nats-server: v2.9.10");
const recent = directoryWith("recent", "echo nats-server: v2.15.1");
const equal = directoryWith("equal", "echo nats-server: v2.15.1");
const broken = directoryWith("broken", "echo nats-server: v9.0.0; exit 1");

it("the newest nats-server that runs is chosen, wherever it is, and the first of equal ones", () => {
  const wanted = { path: join(recent, "nats-server"), version: "2.15.1" };
  expect(natsProgram({ PATH: `${broken}:${recent}` }, [old, root])).toEqual(wanted);
  expect(natsProgram({ PATH: `${old}:${equal}` }, [recent])).toEqual(wanted);
  expect(natsProgram({ PATH: broken }, [root])).toBeUndefined();
});

it("BATON_NATS_SERVER chooses the program, and no other one replaces it", () => {
  const path = join(old, "nats-server");
  expect(natsProgram({ BATON_NATS_SERVER: path }, [recent])).toEqual({ path, version: "2.9.10" });
  expect(natsProgram({ BATON_NATS_SERVER: join(root, "missing") }, [recent])).toBeUndefined();
});

function start(environment: NodeJS.ProcessEnv): { status: number | null; stderr: string } {
  const env = { PATH: "/usr/bin:/bin", ...environment };
  return spawnSync(join(repositoryRoot, "bin/start-nats-server"), [], { env, encoding: "utf8" });
}

it("the unit's script starts the program that the commands choose", () => {
  const versions = ["3.9.0", "3.10.0", "3.2.0"].map((name) => directoryWith(name, `echo nats-server: v${name}`));
  const PATH = [broken, ...versions, "/usr/bin", "/bin"].join(":");
  expect(natsProgram({ PATH })?.version).toBe("3.10.0");
  expect(start({ PATH }).stderr).toContain(`starting ${natsProgram({ PATH })?.path},`);
  expect(start({ BATON_NATS_SERVER: join(broken, "nats-server") })).toMatchObject({
    status: 1,
    stderr: expect.stringContaining("correct BATON_NATS_SERVER"),
  });
});

it("the unit's script refuses an older release than the store has had, but not an older patch", () => {
  const startOf = (directory: string) =>
    start({ STATE_DIRECTORY: root, BATON_NATS_SERVER: join(directory, "nats-server") });
  const patch = directoryWith("patch", "echo nats-server: v2.15.0");
  expect([old, recent, patch].map((directory) => startOf(directory).status)).toEqual([0, 0, 0]);
  expect(startOf(old)).toMatchObject({ status: 78, stderr: expect.stringMatching(/2\.15\.0 has used .* 2\.9\.10/) });
});
