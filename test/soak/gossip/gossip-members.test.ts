/** Trackers and coordinators as gossip members in a lab: how the list of members and its events show real faults. */
import { type ChildProcess, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { hostOf, serviceOf, setCut, untilReady } from "../../../services/lab/lab.ts";
import { killService, pauseService, resumeService, startService, stopService } from "../../../services/lab/services.ts";
import { LabFixture, until } from "../../system/lab-fixture.ts";

interface MemberJson {
  readonly name: string;
  readonly roles: readonly string[];
  readonly address: string;
  readonly state: string;
  readonly load: number;
  readonly loadUnknown?: true;
}

interface EventJson {
  readonly event: string;
  readonly at: string;
  readonly term: number;
  readonly by: string;
  readonly member?: MemberJson & { readonly incarnation: number; readonly labels: object; readonly cpus?: number };
  readonly members?: readonly MemberJson[];
}

/** docs/internals/members.md: a crashed member is declared dead within this time, mostly within ten seconds. */
const deadMaxMs = 30_000;
const joinedMaxMs = 30_000;
/** Dead members are contacted again every ten seconds. */
const healMaxMs = 60_000;
const testTimeoutMs = 150_000;

const all = ["coordinator1", "coordinator2", "tracker1", "tracker2", "tracker3"];

describe("the members of a lab with three trackers and two coordinators", () => {
  let fixture: LabFixture;
  let subscriber: ChildProcess;
  const events: { subject: string; body: EventJson }[] = [];
  const signal = AbortSignal.timeout(600_000);

  beforeAll(async () => {
    fixture = await LabFixture.start("gossip", { trackers: 3, coordinators: 2, instances: 1 });
    const script = fileURLToPath(new URL("../../system/gossip/subscriber.script.ts", import.meta.url));
    const [program = "", ...args] = [...fixture.inside("nats1"), process.execPath, script, "10.77.0.21:4222"];
    subscriber = spawn(program, args, { stdio: ["ignore", "pipe", "inherit"] });
    if (subscriber.stdout !== null)
      createInterface(subscriber.stdout).on("line", (line) => {
        const [, subject = "", text = ""] = /^(\S+) (.*)$/.exec(line) ?? [];
        events.push({ subject, body: JSON.parse(text) as EventJson });
      });
  });

  afterAll(async () => {
    subscriber?.kill("SIGKILL");
    await fixture?.[Symbol.asyncDispose]();
  });

  const service = (name: string) => serviceOf(fixture.lab, name);

  /** The members that `baton cluster members` lists; undefined while no coordinator leads. */
  async function members(): Promise<readonly MemberJson[] | undefined> {
    const result = await fixture.baton("cluster", "members");
    return result.code === 0 ? (result.json[0] as readonly MemberJson[]) : undefined;
  }

  async function stateOf(name: string): Promise<string | undefined> {
    return (await members())?.find((member) => member.name === name)?.state;
  }

  const allAlive = async (): Promise<boolean> => {
    const states = (await members())?.filter(({ name }) => all.includes(name)).map(({ state }) => state);
    return states?.join(" ") === all.map(() => "alive").join(" ");
  };

  const eventsOf = (name: string, since: number): string[] =>
    events
      .slice(since)
      .filter(({ body }) => body.member?.name === name)
      .map(({ body }) => body.event);

  const untilEvent = (what: string, name: string, since: number, withinMs: number): Promise<void> =>
    until(`${what} of ${name}; there were ${JSON.stringify(events.slice(since))}`, withinMs, () =>
      eventsOf(name, since).includes(what),
    );

  it(
    "are all listed as alive with role, address and load, like the agent and the gateway",
    async () => {
      await until("all members alive", joinedMaxMs, allAlive);
      await until(
        "each member has measured its load",
        joinedMaxMs,
        async () =>
          ((await members()) ?? []).filter(({ name, loadUnknown }) => all.includes(name) && !loadUnknown).length ===
          all.length,
      );
      const listed = (await members()) ?? [];
      for (const name of all) {
        const role = name.replace(/\d$/, "");
        // Only a tracker whose shards have moved has a last move.
        expect(listed.map((member) => ({ ...member, lastMove: undefined }))).toContainEqual({
          name,
          roles: [role],
          address: expect.stringMatching(role === "tracker" ? /^10\.77\.0\.3\d:7410$/ : /^10\.77\.0\.4\d:7400$/),
          state: "alive",
          load: expect.any(Number),
          ...(role === "tracker" && {
            hosting: "ready",
            shards: { primaries: expect.any(Number), standbys: expect.any(Number) },
          }),
        });
      }
      for (const [name, role] of [
        ["vm-a", "agent"],
        ["gw1", "gateway"],
      ] as const)
        expect(listed).toContainEqual({ name, roles: [role], address: "", state: "alive", load: 0, loadUnknown: true });
      for (const { load } of listed) expect(load >= 0 && load <= 1).toBe(true);
      expect(listed.filter(({ name }) => all.includes(name))).toHaveLength(all.length);
    },
    testTimeoutMs,
  );

  it(
    "have events that start with a list of all members and their resources",
    async () => {
      await until("a list of members", joinedMaxMs, () => events.some(({ body }) => body.event === "members"));
      for (const { subject, body } of events) expect(subject).toBe(`baton.cluster.${body.event}`);
      const { body } = events.find((event) => event.body.event === "members") as { body: EventJson };
      expect(body).toMatchObject({ term: expect.any(Number), by: expect.stringMatching(/^coordinator\d$/) });
      expect(new Date(body.at).toISOString()).toBe(body.at);
      const own = body.members?.find(({ name }) => name === body.by);
      expect(own).toMatchObject({ state: "alive", cpus: expect.any(Number), memoryMiB: expect.any(Number) });
    },
    testTimeoutMs,
  );

  it(
    "report a killed tracker as dead, once, and accept it again under its name",
    async () => {
      const since = events.length;
      await killService(fixture.lab, service("tracker3"), signal);
      await until("tracker3 dead", deadMaxMs, async () => (await stateOf("tracker3")) === "dead");
      await untilEvent("member-dead", "tracker3", since, 5_000);
      startService(fixture.lab, service("tracker3"));
      await untilReady(fixture.lab, [service("tracker3")], signal);
      await until("tracker3 alive again", joinedMaxMs, allAlive);
      await untilEvent("member-joined", "tracker3", since, 5_000);
      const published = eventsOf("tracker3", since).filter((event) => event !== "member-updated");
      expect(published).toEqual(["member-suspect", "member-dead", "member-joined"]);
    },
    testTimeoutMs,
  );

  it(
    "report a stopped tracker as left, at once, and never as dead",
    async () => {
      const since = events.length;
      await stopService(fixture.lab, service("tracker2"), signal);
      await until("tracker2 left", 5_000, async () => (await stateOf("tracker2")) === "left");
      await untilEvent("member-left", "tracker2", since, 5_000);
      expect(eventsOf("tracker2", since)).toEqual(["member-left"]);
      startService(fixture.lab, service("tracker2"));
      await untilReady(fixture.lab, [service("tracker2")], signal);
      await until("tracker2 alive again", joinedMaxMs, allAlive);
    },
    testTimeoutMs,
  );

  it(
    "suspect a paused tracker, declare it dead if it stays paused, and accept it again when it resumes",
    async () => {
      const since = events.length;
      await pauseService(fixture.lab, service("tracker1"), signal);
      await untilEvent("member-suspect", "tracker1", since, deadMaxMs);
      await until("tracker1 dead", deadMaxMs, async () => (await stateOf("tracker1")) === "dead");
      resumeService(fixture.lab, service("tracker1"));
      await until("tracker1 alive again", joinedMaxMs, allAlive);
      await untilEvent("member-joined", "tracker1", since, 5_000);
      const declaredDead = events.slice(since).filter(({ body }) => body.event === "member-dead");
      expect(declaredDead.map(({ body }) => body.member?.name)).toEqual(["tracker1"]);
    },
    testTimeoutMs,
  );

  it(
    "declare an unreachable tracker dead, and accept it again when the network works again",
    async () => {
      const tracker = hostOf(fixture.lab, "tracker3");
      const others = all.filter((name) => name !== "tracker3").map((name) => hostOf(fixture.lab, name));
      for (const other of others) await setCut(fixture.lab, tracker, other, true);
      await until("tracker3 dead", deadMaxMs, async () => (await stateOf("tracker3")) === "dead");
      for (const other of others) await setCut(fixture.lab, tracker, other, false);
      await until("tracker3 alive again", healMaxMs, allAlive);
    },
    testTimeoutMs,
  );

  it(
    "declare nobody dead if only two members can't reach each other",
    async () => {
      const since = events.length;
      const [one, other] = [hostOf(fixture.lab, "tracker1"), hostOf(fixture.lab, "tracker2")];
      await setCut(fixture.lab, one, other, true);
      const probes = async (name: string): Promise<number> => {
        const text = await fixture.exec(name, process.execPath, "-e", scrape);
        return Number(/^baton_gossip_probes_indirect_total (\d+)/m.exec(text)?.[1]);
      };
      const before = await probes("tracker1");
      await until("indirect probes of tracker1", 20_000, async () => (await probes("tracker1")) >= before + 3);
      await setCut(fixture.lab, one, other, false);
      expect(events.slice(since).filter(({ body }) => body.event === "member-dead")).toEqual([]);
      expect(await allAlive()).toBe(true);
    },
    testTimeoutMs,
  );

  it(
    "learn of the leading coordinator's death from the next leader, which first publishes a list of members",
    async () => {
      const since = events.length;
      const leader = events.findLast(({ body }) => body.event === "members")?.body.by ?? "";
      await killService(fixture.lab, service(leader), signal);
      await untilEvent("member-dead", leader, since, deadMaxMs + 5_000);
      const list = events.slice(since).find(({ body }) => body.event === "members")?.body;
      expect(list?.by).not.toBe(leader);
      expect(events.slice(since).every(({ body }) => body.by !== leader)).toBe(true);
      startService(fixture.lab, service(leader));
      await untilReady(fixture.lab, [service(leader)], signal);
      await until("all alive again", joinedMaxMs, allAlive);
    },
    testTimeoutMs,
  );

  it("never publish a change twice", () => {
    const published = events.flatMap(({ body: { event, member } }) =>
      member === undefined ? [] : [`${event} ${member.name} ${member.incarnation}`],
    );
    expect(published.length).toBeGreaterThan(5);
    expect(new Set(published).size).toBe(published.length);
  });
});

const scrape = `fetch("http://127.0.0.1:9464/metrics").then((r) => r.text()).then((t) => process.stdout.write(t))`;
