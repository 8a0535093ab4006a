/** Races, misleading tracking entries and failed calls, each as one sequence on the model kernel. */
import { describe, expect, it } from "vitest";
import { ModelAgent } from "../../support/model-agent.ts";
import { firstTranslatedPort, type Packet } from "../../support/model-kernel.ts";

const handshake: Packet[] = ["client syn", "server syn-ack", "client ack"];
const exchange: Packet[] = ["client ack", "server ack", "client ack"];

const reported = ({ events }: ModelAgent): string[] =>
  events.map((each) => (each.event === "closed" ? each.end : each.event));

describe.each(["mapped", "floating"] as const)("the comparison at a %s address", (kind) => {
  /** Returns an agent with one connection, whose socket it has scanned. */
  async function connected(port = 7): Promise<ModelAgent> {
    const agent = new ModelAgent(kind);
    agent.start();
    await agent.clock.advance(1_000);
    agent.kernel.send(port, ...handshake, ...exchange);
    if (port < firstTranslatedPort) agent.kernel.setSocket(port, "ESTABLISHED");
    await agent.clock.advance(10_100);
    return agent;
  }

  it.each(["events", "socket", "entry"] as const)("continues after it has failed to read the %s (T8)", async (call) => {
    const agent = await connected();
    const { kernel, clock } = agent;
    kernel.useProcessor(600_000);
    if (call === "events")
      kernel.afterNextLookup(() => {
        throw new Error("ENOBUFS");
      });
    else kernel.failing = call;
    kernel.drop(7, "flushed");
    await clock.advance(500);
    expect([agent.ports, kernel.lookups, kernel.failing]).toEqual([[7], 1, undefined]);
    kernel.send(7, "client ack");
    kernel.setSocket(7);
    await clock.advance(2_000);
    expect([agent.ports, reported(agent)]).toEqual([[], ["opened", "unknown"]]);
  });

  it("reports a reset whose event arrives just after a look-up has found no socket (T8)", async () => {
    const agent = await connected();
    const { kernel, clock } = agent;
    kernel.drop(7, "flushed");
    kernel.send(7, ...exchange);
    kernel.setSocket(7);
    kernel.afterNextLookup(() => kernel.send(7, "server rst"));
    await clock.advance(30_000);
    expect(reported(agent)).toEqual(["opened", "reset"]);
  });

  it("does not reopen a connection that ends just after a look-up has found its socket (T1)", async () => {
    const agent = await connected();
    const { kernel, clock } = agent;
    kernel.drop(7, "flushed");
    kernel.send(7, ...exchange);
    kernel.afterNextLookup(() => {
      kernel.send(7, "client fin", "server fin", "client ack");
      kernel.setSocket(7);
    });
    await clock.advance(30_000);
    expect(reported(agent)).toEqual(["opened", "closed"]);
  });

  it("keeps a connection that begins just after a look-up has found its predecessor ended (T1)", async () => {
    const agent = await connected();
    const { kernel, clock } = agent;
    kernel.drop(7, "flushed");
    kernel.setSocket(7, "TIME_WAIT");
    kernel.afterNextLookup(() => {
      kernel.setSocket(7);
      kernel.send(7, ...handshake);
      kernel.setSocket(7, "ESTABLISHED");
    });
    await clock.advance(30_000);
    expect([agent.ports, reported(agent)]).toEqual([[7], ["opened", "unknown", "opened"]]);
  });

  it("keeps a half-closed connection whose first FIN is repeated (T8)", async () => {
    const agent = await connected();
    const { kernel, clock } = agent;
    kernel.setSocket(7, "CLOSE_WAIT");
    kernel.send(7, "client fin", "server ack", "client fin", "server ack");
    await clock.advance(30_000);
    expect([kernel.hasEndedEntry(7), agent.ports, reported(agent)]).toEqual([true, [7], ["opened"]]);
    kernel.setSocket(7);
    await clock.advance(30_000);
    expect(reported(agent)).toEqual(["opened", "unknown"]);
  });

  it.each([
    ["removes the entry of a late packet", 7, [7]],
    ["leaves the entry of a translated connection", firstTranslatedPort, []],
  ])("%s if a socket in TIME_WAIT has the same ends", async (_, port, changed) => {
    const { kernel, clock } = await connected(port);
    kernel.setSocket(port, "TIME_WAIT");
    kernel.drop(port, "flushed");
    kernel.send(port, ...exchange);
    await clock.advance(30_000);
    expect(kernel.changedEntries).toEqual(changed);
  });
});
