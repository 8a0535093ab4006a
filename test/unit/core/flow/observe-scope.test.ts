import { expect, it } from "vitest";
import {
  type ConntrackRecord,
  createFlowScope,
  directionOfEntry,
  evidenceOf,
  hasTrackingEntry,
  ListingObserver,
  observeConntrack,
  observeEvent,
  observeOpenedSince,
  observeSocket,
  type PublicAddress,
  reversed,
  type SocketRecord,
} from "../../../../src/core/flow/observe.ts";
import { entryOfSocket } from "../../../../src/core/flow/socket-entries.ts";
import { ip, publicAddress } from "../../../support/flows.ts";
import {
  arriving,
  byIpvs,
  byNat,
  changeTo,
  entryIn,
  key,
  pickedUp,
  replies,
  udp,
  unanswered,
  unassured,
} from "./kernel-records.ts";

const own = arriving.destination;
const leaving = reversed(arriving);
const outbound = { original: leaving, reply: arriving };
const socket: SocketRecord = { local: own, localPort: 443, remote: key.peer, remotePort: 7, state: "ESTABLISHED" };
const scopeOf = (more: Partial<PublicAddress>) =>
  createFlowScope(
    new Map([[own, { address: publicAddress, generation: 1n, ...more }]]),
    [{ address: ip("10.77.0.0"), length: 24 }],
    [{ address: ip("192.0.2.1"), length: 32 }],
  );
const scope = scopeOf({ openedSince: { mask: 0x30, mark: 0x10 } });

it.each<[string, boolean, Partial<ConntrackRecord>]>([
  ["has another program's mark", true, { mark: 1, ...unanswered }],
  ["was passed on to its owner", false, { mark: 0x11 }],
  ["was opened since the address moved", false, { mark: 0x11, ...outbound }],
  ["was relayed", false, { mark: 0x30, ...unanswered }],
  ["was relayed, and then answered here", true, { mark: 0x30 }],
  [
    "is masqueraded on its way from the fabric to a backend",
    false,
    { ...outbound, original: { ...leaving, destination: ip("10.77.0.5") } },
  ],
  ["is redirected into the fabric", false, { ...outbound, reply: { ...arriving, source: ip("10.77.0.5") } }],
])("a connection that %s is a flow: %s", (_, expected, facts) => {
  expect(observeConntrack(entryIn("ESTABLISHED", facts), scope) !== undefined).toBe(expected);
});

it.each([
  ["only", key],
  ["except", undefined],
] as const)("entries and sockets follow a selection of ports: %s", (kind, expected) => {
  const selected = scopeOf({ ports: { kind, ports: ["tcp/443"] } });
  for (const facts of [{}, outbound])
    expect(observeConntrack(entryIn("ESTABLISHED", facts), selected)?.key).toEqual(expected);
  expect(observeSocket(socket, selected)?.key).toEqual(expected);
});

it("an address on the host has clients in the fabric, but test packets are no clients", () => {
  const isClient = (peer: string) => observeSocket({ ...socket, remote: ip(peer) }, scopeOf({ address: own }));
  expect(["10.77.0.5", "192.0.2.1", "127.0.0.1", own].filter(isClient)).toEqual(["10.77.0.5"]);
});

it.each([
  [0x10, true],
  [1, false],
  [0, false],
])("the mark %i sets an outbound connection and its socket apart: %s", (mark, isApart) => {
  const [entry, observer] = [entryIn("ESTABLISHED", outbound, { mark }), new ListingObserver(scope)];
  observer.connection(entry);
  expect([observeOpenedSince(entry, scope)?.key, observer.socket(socket)?.key]).toEqual(
    isApart ? [key, undefined] : [undefined, key],
  );
});

it("an event shows an open connection only after a valid ACK, or if both ends send", () => {
  const events = [entryIn(undefined), entryIn(undefined, unassured), entryIn("ESTABLISHED", { lacksLastAck: true })];
  expect(events.map((event) => observeEvent(event, scope)?.state)).toEqual(["open", undefined, "half-open"]);
});

it("a socket shows its cookie, and whether only one end has sent its FIN", () => {
  const states = ["ESTABLISHED", "FIN_WAIT2", "CLOSE_WAIT", "CLOSING", "LAST_ACK", "TIME_WAIT"] as const;
  expect(states.filter((state) => observeSocket({ ...socket, state }, scope)?.isHalfClosed)).toEqual([
    "FIN_WAIT2",
    "CLOSE_WAIT",
  ]);
  expect(observeSocket({ ...socket, cookie: 5n }, scope)).toEqual(changeTo("open", { cookie: 5 }));
});

const waiting = { unacknowledged: "original", ...replies(1) } as const;

it.each<[string, string, ConntrackRecord]>([
  ["a client that waits to be accepted", "half-open", entryIn("ESTABLISHED", waiting)],
  ["a client that was answered", "", entryIn("ESTABLISHED", waiting, replies(2))],
  ["a client that has sent nothing", "", entryIn("ESTABLISHED", replies(1))],
  ["a client that was picked up", "", entryIn("ESTABLISHED", waiting, pickedUp)],
  ["a client that has given up", "", entryIn("FIN_WAIT", waiting)],
  ["a container's waiting client", "open entry", entryIn("ESTABLISHED", waiting, byNat)],
  ["a translated handshake", "half-open ipvs", entryIn("SYN_SENT", byIpvs, unanswered)],
  ["a translated first FIN", "closing entry half-closed", entryIn("FIN_WAIT", byNat)],
  ["a translated second FIN", "closing entry", entryIn("LAST_ACK", byNat)],
  ["a translated FIN after a flush", "closing entry", entryIn("FIN_WAIT", byNat, pickedUp)],
  ["a late translated packet", "", entryIn("ESTABLISHED", byIpvs, pickedUp, unassured)],
  ["translated datagrams", "open", entryIn(undefined, udp, byNat)],
])("a listing shows the entry of %s as %j", (_, expected, entry) => {
  const change = new ListingObserver(scope).connection(entry);
  expect([change?.state, change?.evidence, change?.isHalfClosed && "half-closed"].join(" ").trim()).toBe(expected);
});

it("each changed address or port is a translation, and IPVS changes only the destination", () => {
  const changes = [{}, { source: publicAddress }, { sourcePort: 1 }, { destination: own }, { destinationPort: 1 }];
  const entries = changes.map((change) => entryIn("ESTABLISHED", { reply: { ...leaving, ...change } }));
  expect(entries.map(evidenceOf)).toEqual(["socket", "ipvs", "ipvs", "entry", "entry"]);
  expect([-1, 0].map((id) => hasTrackingEntry(entryIn("ESTABLISHED", { id })))).toEqual([false, true]);
});

it("an entry is inbound if its first packet has the peer's address and port", () => {
  const firsts = [arriving, { ...arriving, source: own }, { ...arriving, sourcePort: 443 }];
  expect(firsts.map((original) => directionOfEntry(key, entryIn("ESTABLISHED", { original })))).toEqual([
    "in",
    "out",
    "out",
  ]);
});

it("an open socket gets an entry, which is inbound at a listener's port", () => {
  expect(entryOfSocket(socket, scope, new Set([443]))).toEqual({ protocol: "tcp", original: arriving, reply: leaving });
  expect(entryOfSocket(socket, scope, new Set([7]))).toEqual({ protocol: "tcp", ...outbound });
  expect(entryOfSocket({ ...socket, state: "CLOSE_WAIT" }, scope, new Set())).toBeUndefined();
});

it("a listing leaves out only the socket of a marked connection", () => {
  const observer = new ListingObserver(scope);
  observer.connection(entryIn("NONE", outbound));
  observer.connection(entryIn("NONE"));
  observer.connection(entryIn("ESTABLISHED", outbound, { mark: 0x10, original: { ...leaving, sourcePort: 9 } }));
  expect([9, 443].filter((localPort) => observer.socket({ ...socket, localPort }))).toEqual([443]);
});

it("neither a listener nor an event without a state is a change", () => {
  expect(observeSocket({ ...socket, state: "LISTEN" }, scope)).toBeUndefined();
  expect(observeEvent(entryIn(undefined, unassured), scope)).toBeUndefined();
});
