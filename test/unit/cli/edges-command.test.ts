/** `baton edges test` with drivers that are shell scripts. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { tryCommand } from "../../../services/lab/command.ts";
import { batonProgram } from "../../../services/lab/program-kind.ts";
import { expectShown } from "../../walkthrough/output.ts";

const directory = mkdtempSync(join(tmpdir(), "baton-edges-"));
afterAll(() => rmSync(directory, { recursive: true }));

const good = `read request
case "$1 $request" in
  *192.0.2.254*) echo '{"refused":"unknown"}' ;;
  locate*) printf '{"at":["%s"],"onHost":false,"clientMtu":1500,"keepsFlows":%s}\\r\\n' "$(cat "$PLACE")" "$KEEPS" ;;
  move*) echo "$request" | sed 's/.*"private":"\\([^"]*\\)".*/\\1/' >"$PLACE"; echo '{"accepted":true}' ;;
esac`;

async function check(script: string, { keeps = false, more = [] as string[] } = {}) {
  const [config, place] = [join(directory, "coordinator.yaml"), join(directory, "place")];
  const environment = [`PLACE=${place}`, `KEEPS=${keeps}`];
  const timeoutMs = script.includes("sleep") ? 100 : 20_000;
  writeFileSync(place, "10.0.1.11");
  writeFileSync(
    config,
    JSON.stringify({ edges: [{ name: "mycloud", command: ["sh", "-c", script, "sh"], environment, timeoutMs }] }),
  );
  const command = ["edges", "test", "mycloud", "203.0.113.10"];
  const { code, stdout } = await tryCommand(batonProgram, [...command, "--config", config, ...more]);
  return { code, lines: stdout.trimEnd().split("\n") };
}

describe("baton edges test", () => {
  it("passes a driver that keeps the contract, and moves the address there and back", async () => {
    const { code, lines } = await check(good, { more: ["--to", "10.0.1.12"] });
    expect(code).toBe(0);
    expect(lines.filter((line) => line.startsWith("ok "))).toHaveLength(7);
    expect(lines.at(-1)).toContain("move brings it back to 10.0.1.11");
  });

  it("prints what the manual shows", async () => {
    const { lines } = await check(good);
    expectShown({ page: "docs/setup/drivers.md", command: "baton edges test mycloud 203.0.113.10" }, lines.join("\n"));
  });

  it.each([
    ["echo hello", 'is not JSON: "hello"'],
    ["echo '{}'", "has none of the documented forms"],
    ["echo broken >&2; exit 3", "ended with exit code 3: broken"],
    ["sleep 30 & wait", "did not finish within 100 ms"],
  ])("names the fault of  %s", async (script, fault) => {
    const { code, lines } = await check(script);
    expect(code).toBe(1);
    expect(lines[0]).toContain(fault);
  });

  it("fails an edge that keeps connections by itself", async () => {
    const { code, lines } = await check(good, { keeps: true });
    expect(code).toBe(1);
    expect(lines.filter((line) => line.startsWith("FAILED"))).toEqual([
      expect.stringContaining("a remap would break them"),
    ]);
  });
});
