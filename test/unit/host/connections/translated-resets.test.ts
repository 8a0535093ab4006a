/** How the agent resets connections that its host translates (SPEC D35). */
import { beforeEach, describe, expect, test } from "vitest";
import type { ConntrackRecord, Tuple } from "../../../../src/core/flow/observe.ts";
import { TranslatedResets } from "../../../../src/host/connections/translated-resets.ts";
import {
  buildTcpPacket,
  parseTcpPacket,
  type TcpPacket,
  tcpFlags,
} from "../../../../src/host/dataplane/packets/packet.ts";
import { systemClock } from "../../../../src/runtime/clock.ts";
import { ip } from "../dataplane/agent-states.ts";

const { syn, ack, rst } = tcpFlags;
const [own, client, pod] = [ip("10.77.0.11"), ip("198.51.100.2"), ip("10.244.3.2")];
const original = { source: client, sourcePort: 40_000, destination: own, destinationPort: 80 };
const reply = { source: pod, sourcePort: 8_080, destination: own, destinationPort: 1_234 };
const destinationNat = 0x20;
const record: ConntrackRecord = {
  event: "update",
  protocol: "tcp",
  original,
  reply,
  status: destinationNat,
  mark: 0,
  id: 1,
};

describe("the resets of translated connections", () => {
  let resets: TranslatedResets;
  let sent: (TcpPacket | undefined)[];
  let closed: number;
  let nowMs: number;
  const receive = (tuple: Tuple, flags: number, sequence: number, acknowledgement: number) =>
    resets.onPacket(buildTcpPacket({ ...tuple, flags, sequence, acknowledgement, payload: new Uint8Array() }));
  const round = (listed = record) => {
    nowMs += 600;
    return resets.cut(own, [listed]);
  };

  beforeEach(() => {
    [sent, closed, nowMs] = [[], 0, 0];
    resets = new TranslatedResets({
      directRouting:
        () =>
        ({ id }) =>
          id < 0,
      intercept: () => true,
      close: () => closed++,
      send: (packet) => sent.push(parseTcpPacket(packet)),
      clock: { ...systemClock, monotonicMs: () => nowMs },
    });
  });

  test("take the sequence numbers of both directions from the backend's answer to a probe (D35)", async () => {
    expect(await round()).toEqual({ reset: 0, open: 1, unanswered: 0 });
    expect(sent.splice(0)).toMatchObject([{ source: own, sourcePort: 1_234, destination: pod, flags: syn }]);
    receive(reply, ack, 100, 200);
    expect(sent.splice(0)).toMatchObject([
      { destination: pod, flags: rst, sequence: 200 },
      { destination: client, sourcePort: 80, flags: rst | ack, sequence: 100 },
      { destination: client, flags: ack },
    ]);
    expect([await round(), closed]).toEqual([{ reset: 1, open: 0, unanswered: 0 }, 1]);
  });

  test("ask only the client if IPVS routes directly, and reach the real server through IPVS", async () => {
    const direct = { ...record, status: 0, id: -1 };
    await round(direct);
    expect(sent.splice(0)).toMatchObject([{ source: own, destination: client, flags: ack }]);
    receive(original, ack, 200, 100);
    expect(sent.slice(0, 2)).toMatchObject([
      { source: own, destination: client, flags: rst, sequence: 100 },
      { ...original, flags: rst | ack, sequence: 200 },
    ]);
    expect(await round(direct)).toEqual({ reset: 1, open: 0, unanswered: 0 });
  });

  test("are repeated for an end that expects another number, and count once", async () => {
    await round();
    receive(reply, ack, 100, 200);
    sent = [];
    receive(original, ack, 200, 90);
    expect(sent).toMatchObject([{ destination: client, flags: rst, sequence: 90 }, { destination: pod }]);
    expect(await round()).toMatchObject({ reset: 1 });
  });

  test("don't take a listener's answer for the connection's numbers, and then ask the client", async () => {
    await round();
    receive(reply, syn | ack, 5, 6);
    expect(await round()).toMatchObject({ reset: 0, open: 1 });
    expect(sent.filter((packet) => packet?.destination === client)).toMatchObject([{ flags: ack }]);
    receive(original, rst, 7, 0);
    expect(await round()).toMatchObject({ reset: 1, open: 0 });
  });

  test("report a connection whose ends don't answer, and close its entry when the cut ends (R11)", async () => {
    for (let probes = 0; probes < 5; probes++) expect(await round()).toEqual({ reset: 0, open: 1, unanswered: 0 });
    expect([await round(), closed]).toEqual([{ reset: 0, open: 1, unanswered: 1 }, 0]);
    resets.keepOnly([]);
    expect(closed).toBe(1);
  });

  test("end the connection in the table of IPVS too", async () => {
    await round({ ...record, status: 0 });
    receive(reply, ack, 100, 200);
    expect(sent.at(-1)).toMatchObject({ ...original, flags: rst });
  });
});
