/** NATS servers that can't store what baton needs: the services name the cause and what to do. baton leaves no consumer there. */
import { connect } from "nats";
import { afterEach, beforeEach, expect, test } from "vitest";
import { connectBus } from "../../../src/cluster/bus/nats.ts";
import { flowStreamName, flowSubjects } from "../../../src/core/flow/events.ts";
import { waitFor } from "../../../src/runtime/retry.ts";
import { streamField, streamLimits } from "../../../src/tracker/setup.ts";
import { freePort } from "../../support/free-port.ts";
import { startNatsServer } from "../../support/nats-server.ts";
import { ServiceProcess } from "../../support/service-process.ts";
import { temporaryDirectory } from "../../support/tracker.ts";

const waitMs = 30_000;
const signal = AbortSignal.timeout(120_000);
let cleanUp: AsyncDisposableStack;

beforeEach(() => {
  cleanUp = new AsyncDisposableStack();
});
afterEach(async () => {
  await cleanUp.disposeAsync();
});

/** Starts a coordinator and a tracker, and returns what each says at /readyz. */
async function startServices(servers: readonly string[]) {
  const { path } = cleanUp.use(await temporaryDirectory());
  const [tracker, coordinator] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
  const configs = {
    tracker: { listen: [tracker], trackers: [{ name: "tracker", endpoint: tracker }], dataDirectory: path },
    coordinator: {
      listen: [coordinator],
      trackers: [tracker],
      fabric: ["10.77.0.0/24"],
      publicPrefixes: ["203.0.113.0/24"],
    },
  };
  return await Promise.all(
    Object.entries(configs).map(async ([kind, config]) => {
      const admin = `127.0.0.1:${await freePort()}`;
      const common = { name: kind, nats: { servers }, admin: { listen: admin } };
      const service = cleanUp.use(await ServiceProcess.create(kind, { ...common, ...config }));
      service.start();
      const readiness = async (): Promise<string> =>
        await fetch(`http://${admin}/readyz`).then(
          (response) => response.text(),
          () => "",
        );
      const says = (text: string | RegExp): Promise<unknown> =>
        waitFor(async () => (await readiness()).match(text), {
          signal,
          timeoutMs: waitMs,
          what: `${kind}: ${text}`,
        }).catch(async (cause: Error) => {
          throw new Error([cause.message, `/readyz: ${await readiness()}`, ...service.output].join("\n"), { cause });
        });
      return { service, says };
    }),
  );
}

test("without JetStream, coordinators and trackers say how to enable it, and log no stack trace", async () => {
  const nats = cleanUp.use(await startNatsServer("127.0.0.1", "", ""));
  for (const { service, says } of await startServices(nats.servers)) {
    await says(/JetStream does not answer at this NATS server: enable it/);
    await expect.poll(() => service.output.join("\n"), { timeout: waitMs }).toContain("JetStream does not answer");
    expect(service.output.join("\n")).not.toContain("at async");
  }
});

test("without a NATS server, coordinators and trackers name its address in the log and at /readyz", async () => {
  const server = `127.0.0.1:${await freePort()}`;
  for (const { service, says } of await startServices([`nats://me:secret@${server}`])) {
    await says(`no connection to NATS at nats://${server}: connect ECONNREFUSED ${server}`);
    expect(service.output.join("\n")).toContain(`no connection to NATS at nats://${server}`);
    expect(service.output.join("\n")).not.toContain("secret");
  }
});

test("a server with 500 MB has room for all streams, and a larger stream is refused with the cause", async () => {
  const { path } = cleanUp.use(await temporaryDirectory());
  const storage = `jetstream { store_dir: "${path}", max_file_store: 500MB }`;
  const nats = cleanUp.use(await startNatsServer("127.0.0.1", "", storage));
  for (const { says } of await startServices(nats.servers)) await says(/^ready/);
  const bus = cleanUp.use(connectBus({ servers: nats.servers, name: "test" }));
  const { first } = await bus.streamRange(flowStreamName, signal);
  expect(first).toBeGreaterThan(0n);
  const stream = { name: flowStreamName, subjects: [flowSubjects], duplicateWindowMs: 120_000 };
  const large = streamLimits({ ...streamField.parse(undefined), maxBytes: 1_073_741_824 });
  await expect(bus.ensureStream({ ...stream, ...large }, signal)).rejects.toThrow(/too little storage.*max_file_store/);
});

test("a reader that stops while the server creates its consumer leaves no consumer", {
  timeout: 3 * waitMs,
}, async () => {
  const { servers } = cleanUp.use(await startNatsServer());
  const bus = cleanUp.use(connectBus({ servers, name: "test" }));
  const observer = cleanUp.adopt(await connect({ servers: [...servers] }), (connection) => connection.close());
  const { streams } = await observer.jetstreamManager();
  await streams.add({ name: "EVENTS", subjects: ["events"] });
  const deleted = observer.subscribe("$JS.EVENT.ADVISORY.CONSUMER.DELETED.>");
  await observer.flush();
  const stop = new AbortController();
  const batches = bus.consume({
    stream: "EVENTS",
    subject: "events",
    batchMax: 1,
    signal: stop.signal,
    // The bus reads this when it builds the request.
    get from() {
      stop.abort();
      return 1n;
    },
  });
  await expect(batches[Symbol.asyncIterator]().next()).rejects.toThrow();
  await expect.poll(() => deleted.getReceived(), { timeout: waitMs }).toBe(1);
});
