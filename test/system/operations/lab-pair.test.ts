/** The lab and the demo with keepalived. documented-commands.test.ts types the commands of docs/reference/lab.md. */
import { type ChildProcess, execFile } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { tryCommand } from "../../../services/lab/command.ts";
import { labDirectory } from "../../../services/lab/directory.ts";
import { repositoryRoot } from "../../check/files.ts";
import { hasVariants } from "../../support/variants.ts";
import { until } from "../lab-fixture.ts";

const baton = join(repositoryRoot, "bin/baton");
const withinMs = 90_000;
const namespacesOf = (lab: string) => readdirSync("/run/netns").filter((entry) => entry.startsWith(`${lab}-`));

describe("a lab with keepalived", { timeout: 180_000 }, () => {
  const name = "baton-t-pair";
  const lab = (command: string, ...args: string[]) =>
    tryCommand(baton, ["lab", command, "--name", name, ...args], { timeoutMs: withinMs });

  it("refuses the options of a cluster", async () => {
    const refused = await lab("up", "--edge", "keepalived", "--instances", "3");
    expect(refused).toMatchObject({ code: 2, stderr: "lab: --instances does not apply to --edge keepalived\n" });
    expect(namespacesOf(name)).toEqual([]);
  });

  if (hasVariants)
    it("moves an IPv4 and an IPv6 address when keepalived is paused, and back after it was killed and started", async () => {
      onTestFinished(async () => void (await lab("down")));
      await lab("down");
      const up = await lab("up", "--edge", "keepalived", "--family", "dual");
      expect(up).toMatchObject({ code: 0, stdout: expect.stringContaining(`stop --name ${name} keepalived-lb1`) });
      expect(await lab("status")).toMatchObject({
        code: 0,
        stdout: expect.stringMatching(/keepalived-lb2 +running +ready/),
      });
      const urls = ["10.0.1.100", "[2001:db8:1::100]"].map((address) => `${address}:8080/whoami`);
      const ask = () => lab("exec", "client1", "--", "curl", "--noproxy", "*", "-sm", "2", ...urls);
      const untilAt = (host: string) =>
        until(host, withinMs, async () => (await ask()).stdout === `${host}\n${host}\n`);
      await untilAt("lb1");
      expect(await lab("pause", "keepalived-lb1")).toMatchObject({ code: 0 });
      await untilAt("lb2");
      expect((await lab("logs", "keepalived-lb2")).stdout).toContain("Entering MASTER STATE");
      expect(await lab("kill", "keepalived-lb1")).toMatchObject({ code: 0 });
      expect(await lab("start", "keepalived-lb1")).toMatchObject({ code: 0 });
      await untilAt("lb1");
      expect((await lab("exec", "lb2", "--", "baton", "doctor")).stdout).toContain(labDirectory(name).data("lb2"));
      expect(await lab("env")).toMatchObject({ code: 1, stderr: expect.stringContaining("has no coordinator") });
      expect(await lab("down")).toMatchObject({ code: 0 });
      expect(namespacesOf(name)).toEqual([]);
    });
});

describe("the demo with keepalived", { timeout: 180_000 }, () => {
  const labs = ["baton-demo-alone", "baton-demo-floating"];
  const leftovers = () => labs.flatMap((lab) => [...namespacesOf(lab), ...[labDirectory(lab).path].filter(existsSync)]);

  /** Calls `act` once, when the demo has printed this text. */
  function demo(text = "", act: (child: ChildProcess) => void = () => undefined) {
    return new Promise<{ code: number | null; output: string }>((resolve) => {
      const child = execFile(baton, ["demo", "floating"], (_error, stdout, stderr) =>
        resolve({ code: child.exitCode, output: stdout + stderr }),
      );
      onTestFinished(() => void child.kill());
      const watch = (piece: string) => {
        if (!piece.includes(text)) return;
        child.stdout?.off("data", watch);
        act(child);
      };
      child.stdout?.on("data", watch);
    });
  }

  it("shows that both moves break every connection without baton, and none with it (Z1)", async () => {
    const { code, output } = await demo();
    expect(output).toMatch(
      /1\d\d connections and 12 UDP flows of.*This host is free.*^PASSED.*: 1\d\d connections survived the move; then (?![^\n]*( cut|gave up))/ms,
    );
    expect(output.match(/TCP connections broken +100 of 100 +0 of 100$/gm)).toHaveLength(2);
    expect(output.match(/changed their server +12 of 12 +0 of 12$/gm)).toHaveLength(2);
    expect({ code, leftovers: leftovers() }).toEqual({ code: 0, leftovers: [] });
  });

  it("removes its labs after Ctrl-C", async () => {
    const { code, output } = await demo("A client opens", (child) => child.kill("SIGINT"));
    expect(output).toContain("The labs are removed.");
    expect({ code, leftovers: leftovers() }).toEqual({ code: 130, leftovers: [] });
  });
});
