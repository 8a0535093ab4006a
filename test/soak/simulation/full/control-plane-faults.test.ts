/**
 * Puts known faults back into a copy of the source, one at a time. The simulation of the control plane must find each
 * within 1,000 seeds, with a seed that passes without the fault.
 */

import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { repositoryRoot } from "../../../check/files.ts";
import { brokenPaths } from "../../../simulation/control-plane/paths/scenario.ts";
import { controlPlane, runSeed, type Scenario } from "../../../simulation/control-plane/run.ts";
import { storage } from "../../../simulation/control-plane/storage/scenario.ts";
import { lanIncidents } from "../../../simulation/incidents/scenario.ts";

interface KnownFault {
  readonly fault: string;
  readonly file: string;
  readonly from: string;
  readonly to: string;
  /** The violation by which it shows. */
  readonly shows: RegExp;
  readonly scenario?: Scenario;
}

const knownFaults: readonly KnownFault[] = [
  {
    fault: "a deadline that a step of the clock makes pass",
    file: "src/core/remap/deadline.ts",
    from: "drainedMs(state, context) >= deadlineMs",
    to: "drainedByDateMs(state, context) >= deadlineMs",
    shows: /^R26: .* is cut before its deadline/,
  },
  {
    fault: "the deadlock of two remaps at a takeover",
    file: "src/core/remap/switching.ts",
    from: "if (later.exists && holdsBack(state))",
    to: "if (false)",
    shows: /^liveness: .* is switching/,
  },
  {
    fault: "a wait without end for a stalled watch",
    file: "src/coordinator/store/mirror.ts",
    from: "if (silentIntervals === 2)",
    to: "if (false)",
    shows: /^liveness: .* 0 coordinators lead/,
  },
  {
    fault: "a store that nobody restarts after a failed write",
    file: "src/coordinator/control-hosts/server-recovery.ts",
    from: "await server?.restart(signal);",
    to: "",
    shows: /^liveness: .* (0 coordinators lead|restarts nats-server)/,
  },
  {
    fault: "a clone that gets the name while the original's agent is away",
    file: "src/core/inventory/succession.ts",
    from: 'if (facts.ownerAnswers) return "answers";',
    to: "return undefined;",
    shows: /a clone has got the name/,
  },
  {
    fault: "an old lease in an emptied store",
    file: "src/coordinator/election/lease-writer.ts",
    from: "if (this.#stored === own || (await isIn(bucket, own)))",
    to: "if (true)",
    shows: /^(F7|D1)/,
  },
  {
    fault: "orders from a store that has lost writes in a power cut",
    file: "src/coordinator/election/term-history.ts",
    from: "return position.writes <= (this.#positions.get(leaseKeyOf(position))?.writes ?? (hasLease ? 0 : -1));",
    to: "return hasLease || this.#positions.has(leaseKeyOf(position));",
    shows: /^(F7|D1)/,
  },
  {
    fault: "a source that replies through the channel before the flip, not after it",
    file: "src/core/remap/roles.ts",
    from: 'egress: { kind: "armed", link: own.link } };',
    to: 'egress: { kind: "channel", link: own.link } };',
    shows: /^D1/,
  },
  {
    fault: "a flip before the target follows the source, not after it",
    file: "src/core/remap/before-flip.ts",
    from: 'return enter(waiting, { kind: "arming" }, context,',
    to: 'return enter(waiting, { kind: "switching", stage: "flip" }, context,',
    shows: /^D1/,
  },
  {
    fault: "a node without a fence",
    file: "src/core/node/fence.ts",
    from: 'if (held === undefined) return { kind: "apply" };',
    to: 'return { kind: "apply" };',
    shows: /^(F1|D1)/,
  },
  {
    fault: "an order before its record",
    file: "src/coordinator/remaps/remap-steps.ts",
    from: "if (!(await this.#writes.write(state.record, places, audit))) return false;",
    to: "const written = this.#writes.write(state.record, places, audit); this.#commit(state); if (!(await written)) return false;",
    shows: /^R2/,
  },
  {
    fault: "a host that takes an address without asking the LAN",
    file: "src/core/failover/claims.ts",
    from: "(claim.isFree || isOnDevice(address))",
    to: "true",
    shows: /^X8/,
    scenario: lanIncidents,
  },
  {
    fault: "a member that gives way to a removed host",
    file: "src/core/failover/claim.ts",
    from: "this.#noteIntruder(facts);",
    to: "",
    shows: /^W(13|6, W8)/,
    scenario: lanIncidents,
  },
  {
    fault: "a share that keeps feeding a failed source",
    file: "src/core/node/bypass.ts",
    from: "share: { ...share, percent: 100 }",
    to: "share",
    shows: /^W6, W8/,
    scenario: lanIncidents,
  },
  {
    fault: "an evacuation that is completed although its address has come back",
    file: "src/core/evacuation/progress.ts",
    from: "facts.usesOf(record.source)",
    to: "[]",
    shows: /^V8/,
    scenario: lanIncidents,
  },
  {
    fault: "a closed port that nobody notices",
    file: "src/coordinator/failovers/watched-nodes.ts",
    from: "this.#reach?.update(guarded);",
    to: "",
    shows: /^unnamed cause/,
    scenario: brokenPaths,
  },
  {
    fault: "a copy that waits for its disk, and does not say so",
    file: "src/tracker/replica.ts",
    from: 'if (store.isOverdue) return "waits for its disk";',
    to: "if (store.isOverdue) return undefined;",
    shows: /^wrong list/,
    scenario: storage,
  },
  {
    fault: "a slow disk that counts as stalled",
    file: "src/runtime/disk-limit.ts",
    from: "++ticks === overdueTicks",
    to: "true",
    shows: /^false alarm/,
    scenario: storage,
  },
  {
    fault: "a leader that keeps the lead on a stalled disk",
    file: "src/coordinator/election/election.ts",
    from: "clock.monotonicMs() >= yieldFromMs",
    to: "false",
    shows: /^stalled leader/,
    scenario: storage,
  },
];

const seedsMax = 1_000;
const timeoutMs = 1_200_000;

describe("the simulation of the control plane", () => {
  let copy: string;

  beforeAll(() => {
    copy = mkdtempSync(join(tmpdir(), "baton-known-faults-"));
    for (const path of ["src", "test/simulation", "test/support", "package.json"])
      cpSync(join(repositoryRoot, path), join(copy, path), { recursive: true });
    symlinkSync(join(repositoryRoot, "node_modules"), join(copy, "node_modules"));
  });

  afterAll(() => rmSync(copy, { recursive: true, force: true }));

  it.each(knownFaults)(
    "finds $fault",
    async ({ fault, file, from, to, shows, scenario = controlPlane }) => {
      const path = join(copy, file);
      const source = readFileSync(path, "utf8");
      expect(source.split(from)).toHaveLength(2);
      writeFileSync(path, source.split(from).join(to));
      const args = [join(copy, "test/simulation/main.ts"), scenario.name, "--seeds", String(seedsMax)];
      const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: "utf8", timeout: timeoutMs });
      writeFileSync(path, source);
      const [line, seed, violation] = /^seed (\d+) violates (.*)$/m.exec(stdout) ?? [];
      process.stdout.write(`${fault}: ${line ?? "not found"}\n`);
      expect([status, violation], stderr).toEqual([1, expect.stringMatching(shows)]);
      expect(stdout).toMatch(/REQUEST|FAULT/);
      expect((await runSeed(Number(seed), false, scenario)).violation).toBeUndefined();
    },
    timeoutMs,
  );
});
