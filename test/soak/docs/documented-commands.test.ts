/** Runs the commands of the README and of docs. Needs Debian's mirror and the npm registry. */
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { beforeAll, describe, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { building } from "../../walkthrough/building.ts";
import { debianWith, performOnHosts } from "../../walkthrough/hosts.ts";
import { installing } from "../../walkthrough/installing.ts";
import { operating } from "../../walkthrough/operating.ts";
import { performInSandbox } from "../../walkthrough/sandbox.ts";
import { serving, servingPackages } from "../../walkthrough/serving.ts";
import type { Step } from "../../walkthrough/step.ts";
import { builtDeb } from "../built-packages.ts";
import { isFull } from "../extent.ts";

const timeout = 30 * 60_000;
const execute = promisify(execFile);

/** The compression of a release takes minutes. */
const quickly = (step: Step): Step => ({
  ...step,
  command: step.command.replace(/^npm run package -- /, "$&--quick "),
});

describe("documented commands in a checkout", { timeout }, () => {
  it.each(Object.entries(operating))("%s", (_name, steps) => performInSandbox("checkout", steps));
});

describe("documented commands in a fresh clone", { timeout }, () => {
  it.each(Object.entries(building))("%s", (_name, steps) =>
    performInSandbox("overlay", isFull ? steps : steps.map(quickly)),
  );
});

describe("documented commands on fresh Debian hosts", { timeout }, () => {
  const cache = "/var/tmp/baton-debian/container";
  let share: string;

  beforeAll(async () => {
    share = mkdtempSync(join(tmpdir(), "baton-hosts-"));
    const script = join(repositoryRoot, "test/walkthrough/debian-root.sh");
    await execute("flock", [script, "sh", script, cache]);
    await execute("cp", [await builtDeb(), share]);
    return () => rmSync(share, { recursive: true, force: true });
  }, timeout);

  it.each(Object.entries(installing))("%s", (_name, steps) =>
    performOnHosts({ root: join(cache, "root"), share }, steps),
  );

  it.each(Object.entries(serving))("%s", async (_name, { steps, network }) =>
    performOnHosts({ root: await debianWith("serving", "bookworm", servingPackages), share }, steps, network),
  );
});
