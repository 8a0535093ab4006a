/** Connection events match the log of a client, and `baton flows` shows them. The soak has the same runs at full size. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { batonProgram } from "../../../services/lab/program-kind.ts";
import { baton } from "../../unit/cli/baton.ts";
import { addresses, LoggedLab } from "../connection-log/logged-lab.ts";
import { withFaults, withoutFaults } from "../connection-log/scenarios.ts";
import { addressesOf, publicAddress } from "../lab-fixture.ts";
import { withinMs } from "../operated-lab.ts";

const size = { connections: 1_000, workers: 8 };

describe("connection events", () => {
  let site: LoggedLab;
  const flows = (...args: string[]): Promise<{ stdout: string; stderr: string }> =>
    promisify(execFile)(batonProgram, ["flows", ...args], { env: site.env, timeout: withinMs, maxBuffer: 2 ** 28 });
  const lines = async (...args: string[]): Promise<string[]> => (await flows(...args)).stdout.trimEnd().split("\n");
  const json = async (...args: string[]): Promise<unknown[]> =>
    (await lines(...args, "--json")).map((line) => JSON.parse(line));

  beforeAll(async () => {
    site = await LoggedLab.start("logged");
  });
  afterAll(() => site?.[Symbol.asyncDispose]());

  it("match a client's log one to one across a remap and back, also in baton flows --since (T1)", async () => {
    const { events } = await withoutFaults(site, size);
    expect(await json("--since", "1h")).toEqual(events);
    const peer = addressesOf.ipv6.clientAddress;
    expect(await json("--since", "2020-01-01", "--peer", peer, "--owner", "vm-b", "--port", "7100")).toEqual(
      events.filter((event) => event.event !== "gap" && event.peer === peer && event.instance === "vm-b"),
    );
    expect(await lines("--since", "1h", "--port", "443")).toEqual(["No connection events."]);
    expect((await flows("203.0.113.99", "--since", "1h")).stderr).toContain("has no address 203.0.113.99");
    const closed = events.filter(({ event }) => event === "closed").length;
    expect(await json("--since", "1h", "--by", "port")).toMatchObject([{ groups: [{ port: "tcp/7100", closed }] }]);
    const status = await baton(["status"], site.env);
    const [, since = ""] =
      /^Connection events reach back .*, to (\S+) \(.* [kM]B of [\d.]+ GB\)\.$/m.exec(status.out) ?? [];
    expect(Date.parse(since), status.out).toBeLessThan(Date.parse(events[0]?.at ?? ""));
  });

  it("appear in baton flows --follow, while baton flows lists the connections of all addresses", async () => {
    await site.client.call("hold", "listed", addresses);
    await expect.poll(async () => (await json("--port", "7100")).flat(), { timeout: withinMs }).toHaveLength(16);
    const table = await lines("--port", "7100", "--limit", "9");
    expect(table).toHaveLength(10);
    for (const word of ["ADDRESS", ...addresses]) expect(table.join("\n")).toContain(word);
    expect(await json("--port", "443")).toEqual([[]]);
    await site.client.call("release", "listed");

    await site.client.call("start", addresses, 2);
    const followed = await lines(publicAddress, "--follow", "--limit", "20");
    const line =
      /^\S+Z {2}(opened|closed) {2}tcp {2}198\.51\.100\.2:\d+ -> 203\.0\.113\.10:7100 {2}vm-a($| {2}\w+ after )/;
    expect(followed).toEqual(Array(20).fill(expect.stringMatching(line)));
    await site.compare();
  });

  it("differ only within a gap if an agent, a tracker, the leader, NATS and the subscriber are killed (T2, T3, T6)", async () => {
    await withFaults(site, size);
    await expect(flows(publicAddress, "--since", "1h", "--port", "443")).rejects.toMatchObject({
      code: 1,
      stdout: expect.stringMatching(/gap +events of 203\.0\.113\.10 at vm-b may be missing from .* \(agent-down/),
    });
  });
});
