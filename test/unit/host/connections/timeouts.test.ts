import { describe, expect, it } from "vitest";
import { type ConntrackRecord, reversed } from "../../../../src/core/flow/observe.ts";
import { Timeouts } from "../../../../src/host/connections/timeouts.ts";
import type { TcpSocket } from "../../../../src/host/kernel/sockets/sock-diag-codec.ts";
import { ip } from "../../cluster/rpc/remap-samples.ts";

const [own, client] = [ip("10.77.0.11"), ip("198.51.100.2")];
const original = { source: client, sourcePort: 40_000, destination: own, destinationPort: 80 };

const entry = (more: Partial<ConntrackRecord>) =>
  ({ original, reply: reversed(original), tcpState: "ESTABLISHED", ...more }) as ConntrackRecord;
const socket = (more: Partial<TcpSocket>) =>
  ({ local: own, localPort: 80, remote: client, remotePort: 40_000, state: "ESTABLISHED", ...more }) as TcpSocket;

function timeoutsWith(entries: readonly ConntrackRecord[]): Timeouts {
  return new Timeouts(own, {
    eachEntry: async (_own, visit) => entries.forEach(visit),
    entryTimeouts: () => ({ established: 1_000, unacknowledged: 300 }),
  });
}

describe("the timeouts of a drain (R21)", () => {
  const unanswered = socket({ unanswered: 4 });

  it.each<[string, readonly TcpSocket[], readonly ConntrackRecord[], number]>([
    ["include a socket that ends unanswered", [unanswered], [entry({})], 1],
    ["leave out one that has recovered", [unanswered, socket({})], [], 0],
    ["leave out one that has recovered and closed", [unanswered], [entry({ tcpState: "TIME_WAIT" })], 0],
    ["leave out one whose FIN was acknowledged", [unanswered], [entry({ tcpState: "CLOSE_WAIT" })], 0],
    ["leave out one with a single retransmission", [socket({ unanswered: 1 })], [], 0],
    ["leave out a handshake", [socket({ unanswered: 4, state: "SYN_RECV" })], [], 0],
  ])("%s", async (_name, listed, entries, count) => {
    const timeouts = timeoutsWith(entries);
    for (const one of listed) await timeouts.noteSockets([one], []);
    await timeouts.noteSockets([], []);
    expect(timeouts.count).toBe(count);
  });

  it("leave out a socket that the agent has reset", async () => {
    const timeouts = timeoutsWith([]);
    await timeouts.noteSockets([unanswered], [unanswered]);
    await timeouts.noteSockets([], []);
    expect(timeouts.count).toBe(0);
  });

  it.each([
    [290, 1],
    [300, 0],
  ])("count a translated connection that ends with a timeout of %i s %i times", async (timeoutSeconds, count) => {
    const timeouts = timeoutsWith([]);
    await timeouts.noteTranslated([entry({ unacknowledged: "reply", timeoutSeconds })]);
    await timeouts.noteTranslated([]);
    expect(timeouts.count).toBe(count);
  });
});
