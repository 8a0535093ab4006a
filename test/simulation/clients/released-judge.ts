/** Plays a drawn world through the judge of version 0.7.0, which it takes from the repository's history. It is the control. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { repositoryRoot } from "../../check/files.ts";
import { attemptsFrom, type Ending, ports, tickMs, untilEnded } from "./drain.ts";
import { type Attempt, type Result, resultAtNewHost, resultAtOldHost, type World } from "./world.ts";

/** What that version's rules noted for each result, beside the packet's arrival. */
const noted: Record<"tcp" | "udp", Partial<Record<Result, readonly string[]>>> = {
  tcp: {
    answered: ["answered", "completed"],
    closed: ["answered", "completed"],
    abandoned: ["answered"],
    reset: ["refused"],
  },
  udp: {
    answered: ["entered", "admitted", "answered"],
    silent: ["entered", "admitted"],
    dropped: ["entered"],
    unreachable: ["entered"],
  },
};

class Kernel {
  readonly #senders = new Map<string, { client: string; port: string; atMs: Record<string, number> }>();
  #repeated: Attempt[] = [];

  notesAfter(attempts: readonly Attempt[], resultOf: (attempt: Attempt) => Result, nowMs: number): unknown[] {
    const due = this.#repeated.filter(({ atMs }) => atMs < nowMs);
    this.#repeated = this.#repeated.filter(({ atMs }) => atMs >= nowMs);
    for (const attempt of [...due, ...attempts]) {
      const { sender, port, atMs, kind } = attempt;
      const key = `${sender} ${port}`;
      if (this.#senders.size >= 1_024 && !this.#senders.has(key)) continue;
      const result = resultOf(attempt);
      const protocol = port.startsWith("tcp") ? "tcp" : "udp";
      const times = Object.fromEntries(["asked", ...(noted[protocol][result] ?? [])].map((event) => [event, atMs]));
      this.#senders.set(key, { client: sender, port, atMs: { ...this.#senders.get(key)?.atMs, ...times } });
      if (result === "dropped" && protocol === "tcp" && kind !== "flood" && !due.includes(attempt))
        this.#repeated.push(...[1_000, 3_000].map((laterMs) => ({ ...attempt, atMs: atMs + laterMs })));
    }
    return [...this.#senders.values()];
  }
}

export async function loadReleasedJudge(): Promise<(world: World) => Ending> {
  const root = mkdtempSync(join(tmpdir(), "baton-judge-"));
  try {
    const input = execFileSync("git", ["archive", "0ab166eb", "package.json", "src/core"], {
      cwd: repositoryRoot,
      maxBuffer: 2 ** 26,
    });
    execFileSync("tar", ["-x", "-C", root], { input });
    const load = (file: string) => import(join(root, "src/core/clients", file));
    const { SourceVisits } = await load("source-visits.ts");
    const { TargetVisits } = await load("target-visits.ts");
    const { judgeClients, outcomeOf } = await load("judgement.ts");
    return (world) => {
      const movedMs = world.readyMs;
      const attemptsUntil = attemptsFrom(world, 0);
      const before = new Kernel().notesAfter(
        attemptsUntil(movedMs),
        (attempt) => resultAtOldHost(world, attempt),
        movedMs,
      );
      const ended = world.attempts
        .filter(
          (attempt) => world.hasHistory && attempt.atMs < movedMs && resultAtOldHost(world, attempt) === "answered",
        )
        .map(({ sender, port }) => ({ client: sender, port, hasEnded: true }));
      const [source, target, kernel] = [new SourceVisits(), new TargetVisits(movedMs), new Kernel()];
      source.report(before, false, movedMs - tickMs);
      source.noteMove([...ended, ...world.pool.map((client) => ({ client, port: "tcp/80" }))], movedMs);
      return untilEnded(world, movedMs, (nowMs) => {
        const notes = kernel.notesAfter(
          attemptsUntil(nowMs),
          (attempt) => resultAtNewHost(world, attempt, movedMs),
          nowMs,
        );
        return outcomeOf(judgeClients(source.report(before, false, nowMs), target.report(notes, ports, nowMs))).outcome;
      });
    };
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
}
