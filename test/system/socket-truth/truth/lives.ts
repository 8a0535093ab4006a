/** The table of lives: what connections do between their first packet and their last. Pauses are part of a life. */
import type { Connection } from "./connection.ts";
import type { Path, Scene } from "./scene.ts";
import { waitFor } from "./waiting.ts";

export interface Life {
  readonly name: string;
  readonly paths: readonly Path[];
  /** It lasts into a later act. Only such lives begin before baton has the address. */
  readonly isLong?: true;
  /** Its clients are connected for a while before the instance has their sockets. */
  readonly waitsForSocket?: true;
  live(scene: Scene): Promise<void>;
}

const withSocket = ["incoming", "outgoing"] as const;
const fromPeer = ["incoming", "container"] as const;
const all = ["incoming", "outgoing", "container"] as const;

/** Longer than the timeouts of the act in which entries expire. */
const silence = (scene: Scene): Promise<void> => scene.pause(4_500, 6_500);

/** The host closes first or resets, so that the peer can use its port again at once. */
async function endAndFreePort(scene: Scene, connection: Connection): Promise<void> {
  const way = scene.dice.pick(["close", "reset"] as const);
  await scene.finish(connection, way, way === "close" ? "host" : scene.side());
  if (way === "reset") connection.peer.vanish();
}

export const lives: readonly Life[] = [
  {
    name: "short connections",
    paths: fromPeer,
    async live(scene) {
      for (let index = 0; index < 12; index++) {
        await scene.finish(await scene.open(index));
        await scene.pause(0, 1_000);
      }
    },
  },
  {
    name: "a download",
    paths: all,
    async live(scene) {
      const connection = await scene.open();
      for (let part = 0; part < 5; part++) {
        await scene.steadily(() => scene.talk(connection, 300_000));
        await scene.pause(500, 1_500);
      }
      await scene.finish(connection);
    },
  },
  {
    name: "silence, and then more bytes",
    paths: all,
    async live(scene) {
      const connection = await scene.open();
      await silence(scene);
      await scene.steadily(() => scene.talk(connection));
      await scene.pause(0, 2_000);
      await scene.finish(connection);
    },
  },
  {
    name: "silence, and then a reset",
    paths: withSocket,
    async live(scene) {
      const connection = await scene.open();
      await silence(scene);
      await connection.reset(scene.side());
    },
  },
  {
    name: "silence, and then a close",
    paths: withSocket,
    async live(scene) {
      const connection = await scene.open();
      await silence(scene);
      await connection.close(scene.side());
    },
  },
  {
    name: "one side closes long after the other",
    paths: withSocket,
    async live(scene) {
      const connection = await scene.open();
      const [first, last] = scene.dice.pick([
        ["host", "peer"],
        ["peer", "host"],
      ] as const);
      await connection.halfClose(first);
      await connection.send(last, 5_000);
      await silence(scene);
      await connection.endBy(() => connection[last].sendFin());
    },
  },
  {
    name: "the host closes when the peer has given up",
    paths: withSocket,
    async live(scene) {
      const connection = await scene.open();
      connection.peer.setOrphanSeconds(1);
      await connection.halfClose("peer", "close");
      await silence(scene);
      await connection.endBy(() => connection.host.sendFin());
    },
  },
  {
    name: "the host's program leaves long before the peer",
    paths: withSocket,
    async live(scene) {
      const connection = await scene.open();
      await connection.halfClose("host", "close");
      await silence(scene);
      await connection.endBy(() => connection.peer.sendFin(), "peer");
    },
  },
  {
    name: "loss in both directions",
    paths: withSocket,
    async live(scene) {
      const connection = await scene.open();
      connection.peer.setOutwardFault("lossy");
      connection.peer.setInwardLoss(0.15);
      const talks = async (): Promise<void> => {
        for (let part = 0; part < 3; part++) await scene.talk(connection, 4_000);
      };
      // Lasting loss in both directions would now and then stall the connection for a minute.
      await Promise.all([talks(), scene.pause(2_000, 4_000).then(() => connection.peer.setInwardLoss(0))]);
      await connection.close(scene.side());
    },
  },
  {
    name: "the last ACK is lost, and the port is reused",
    paths: ["incoming"],
    async live(scene) {
      const first = await scene.open();
      await first.halfClose("host");
      await waitFor("the ACK of the host's FIN", () => first.host.facts.isAllAcknowledged);
      first.peer.setInwardLoss(1);
      await first.endBy(() => first.peer.sendFin());
      // The peer repeats its FIN after 3 s, and again after more than 6 s.
      await scene.pause(4_000, 5_500);
      first.peer.setInwardLoss(0);
      await waitFor("the end of the peer's socket", () => first.peer.facts.hasEnded);
      scene.noteLateAnswer(first.beginning.key);
      await scene.pause(0, scene.dice.pick([1, 1_000]));
      await scene.finish(await scene.open());
    },
  },
  {
    name: "late copies of packets",
    paths: fromPeer,
    async live(scene) {
      const connection = await scene.open();
      const numbers = connection.peer.sequenceNumbers();
      await scene.finish(connection);
      for (let copy = 0; copy < 2; copy++) {
        await scene.pause(500, 4_000);
        await scene.sendLate(connection.beginning.key, {
          ...numbers,
          kind: scene.dice.pick(["ack", "ack", "fin", "syn"]),
        });
      }
    },
  },
  {
    name: "a late SYN meets a peer in TIME_WAIT",
    paths: fromPeer,
    async live(scene) {
      const connection = await scene.open();
      const numbers = connection.peer.sequenceNumbers();
      await scene.finish(connection, "close", "peer");
      await scene.pause(500, 2_000);
      await scene.sendLate(connection.beginning.key, { ...numbers, kind: "syn" });
    },
  },
  {
    name: "a port is reused",
    paths: fromPeer,
    async live(scene) {
      for (let turn = 0; turn < 5; turn++) {
        const connection = await scene.open();
        await scene.pause(0, scene.dice.pick([1, 1_500]));
        await endAndFreePort(scene, connection);
        await scene.pause(0, scene.dice.pick([1, 1_000]));
      }
    },
  },
  {
    name: "the peer loses power, and returns from the same port",
    paths: ["incoming"],
    async live(scene) {
      const first = await scene.open();
      await scene.pause(0, 1_000);
      first.peer.setInwardLoss(1);
      first.host.giveUpAfter(1_500);
      await first.endBy(() => first.host.send(100));
      first.peer.vanish();
      await scene.pause(0, 3_000);
      const second = await scene.open();
      await scene.pause(0, 2_000);
      await scene.finish(second);
    },
  },
  {
    name: "the peer loses power for good",
    paths: withSocket,
    async live(scene) {
      const connection = await scene.open();
      await scene.pause(0, 4_000);
      connection.peer.setInwardLoss(1);
      connection.host.giveUpAfter(1_500);
      await connection.endBy(() => connection.host.send(100));
      connection.peer.vanish();
    },
  },
  {
    name: "a full accept queue",
    paths: ["incoming"],
    waitsForSocket: true,
    async live(scene) {
      scene.listen(2);
      // The last packets of all handshakes arrive together. The kernel has answered most with SYN cookies.
      const waiting = await Promise.all(Array.from({ length: 8 }, (_, index) => scene.dial(index, "onlySyn")));
      for (const { socket } of waiting) {
        socket.setOutwardFault("none");
        socket.send(1);
      }
      await scene.pause(2_000, 5_000);
      scene.listen();
      await Promise.all(waiting.map(async (dialled) => scene.finish(await scene.accept(dialled))));
    },
  },
  {
    name: "a refused handshake",
    paths: fromPeer,
    async live(scene) {
      const { key, beganMs, socket } = await scene.steadily(() => scene.dial());
      scene.noteAttempt(key, beganMs);
      if (socket.error !== "ECONNREFUSED") throw new Error(`a closed port has answered with ${socket.error}`);
    },
  },
  {
    name: "an unfinished handshake",
    paths: ["incoming"],
    async live(scene) {
      scene.listen();
      const { key, beganMs, socket } = await scene.dial(0, "onlySyn");
      await scene.pause(0, 4_000);
      socket.setOutwardFault("none");
      socket.vanish();
      // The peer's kernel answers the next SYN-ACK with a reset.
      await scene.pause(4_000, 4_000);
      scene.noteAttempt(key, beganMs);
    },
  },
  {
    name: "a long silence, and then a reset or a close",
    paths: withSocket,
    isLong: true,
    async live(scene) {
      const connection = await scene.open();
      await scene.later();
      await connection[scene.dice.pick(["close", "reset"] as const)](scene.side());
    },
  },
  {
    name: "a long session",
    paths: withSocket,
    isLong: true,
    async live(scene) {
      const connection = await scene.talk(await scene.open(), 300_000);
      await scene.later();
      await scene.talk(connection);
      await scene.pause(0, 3_000);
      await scene.finish(connection);
    },
  },
];
