// Moves an address under an open connection, without a test framework. README.md says how to run it.
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { BatonCluster } from "baton/testing";
import { GenericContainer } from "testcontainers";

await using cluster = await new BatonCluster().withAddress("203.0.113.10", "vm-a").start();

await cluster.runOnInstances(({ name }) =>
  new GenericContainer("node:26-bookworm-slim")
    .withCommand(["node", "-e", `net.createServer((s) => s.on("data", () => s.write("${name}"))).listen(9000)`])
    .withExposedPorts(9000),
);
const { host, port } = await cluster.forwardPort("203.0.113.10", 9000);

async function ask(socket: Socket): Promise<string> {
  socket.write("who are you?");
  return String(await once(socket, "data"));
}

const first = connect(port, host);
assert.equal(await ask(first), "vm-a");
await cluster.remap("203.0.113.10", "vm-b");
const answers = { first: await ask(first), new: await ask(connect(port, host)) };
console.log(answers);
assert.deepEqual(answers, { first: "vm-a", new: "vm-b" });
