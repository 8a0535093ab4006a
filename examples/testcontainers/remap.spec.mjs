// A vitest suite that moves an address while a client is connected to a server of your own.
// README.md says how to run it.
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { BatonCluster } from "baton/testing";
import { GenericContainer } from "testcontainers";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";

// Your server. This one answers each line with its instance's name and the number of lines in this connection.
const server = `
  net.createServer((socket) => {
    let count = 0;
    readline.createInterface(socket)
      .on("line", () => socket.write(process.env.INSTANCE + " " + ++count + "\\n"))
      .on("error", console.error);
  }).listen(9000);`;

/**
 * Your client.
 * @param {{ host: string, port: number }} endpoint
 */
function openSession({ host, port }) {
  const socket = connect(port, host);
  const lines = createInterface(socket)[Symbol.asyncIterator]();
  onTestFinished(() => void socket.destroy());
  return {
    async ask() {
      socket.write("next\n");
      return (await lines.next()).value;
    },
    close: () => socket.end(),
  };
}

// Each test has an address of its own, so that the tests don't depend on each other.
const [moved, cut, watched] = ["203.0.113.10", "203.0.113.11", "203.0.113.12"];
const timeout = 120_000;
// The first start builds baton's image.
const startTimeout = 900_000;
/** @type {import("baton/testing").StartedBatonCluster} */
let cluster;

beforeAll(async () => {
  cluster = await new BatonCluster()
    .withAddress(moved, "vm-a")
    .withAddress(cut, "vm-a")
    .withAddress(watched, "vm-a")
    .start();
  await cluster.runOnInstances(({ name }) =>
    new GenericContainer("node:26-bookworm-slim")
      .withCommand(["node", "-e", server])
      .withEnvironment({ INSTANCE: name })
      .withExposedPorts(9000),
  );
}, startTimeout);
afterAll(() => cluster?.stop(), timeout);

/** @type {(address: string, policy: { follow: boolean }) => Promise<void>} */
async function expectSessionToSurvive(address, policy) {
  const endpoint = await cluster.forwardPort(address, 9000);
  const session = openSession(endpoint);
  expect(await session.ask()).toBe("vm-a 1");

  await cluster.remap(address, "vm-b", { policy });

  expect(await openSession(endpoint).ask()).toBe("vm-b 1");
  expect(await session.ask()).toBe("vm-a 2");
}

test("a session survives a remap, and new sessions go to the target", { timeout }, async () => {
  await expectSessionToSurvive(moved, { follow: true });
});

test("the same check fails if baton does not keep the connection", { timeout }, async () => {
  await expect(expectSessionToSurvive(cut, { follow: false })).rejects.toThrow("ECONNRESET");
});

test("the end of a connection is an event", { timeout }, async ({ signal }) => {
  const session = openSession(await cluster.forwardPort(watched, 9000));
  await session.ask();
  session.close();

  const events = await cluster.getEvents();
  expect.assertions(1);
  for await (const { message } of events.connections({ address: watched, from: "all", signal })) {
    if (message.event !== "closed") continue;
    expect(message).toMatchObject({ instance: "vm-a", peer: "198.51.100.2", port: 9000, end: "closed" });
    break;
  }
});
