/** Three NATS servers on loopback. Their routes pass relays, so that one server can lose the others and keep its clients. */
import { once } from "node:events";
import { mkdtempDisposable } from "node:fs/promises";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "./free-port.ts";
import { startNatsServer, type TestNatsServer } from "./nats-server.ts";

export interface NatsTrio extends AsyncDisposable {
  readonly servers: readonly TestNatsServer[];
  /** From now on, the routes of this server pass nothing. They stay open. */
  isolate(server: TestNatsServer): void;
}

const nameOf = (index: number): string => `trio-member-${index}`;

export async function startNatsTrio(program: string): Promise<NatsTrio> {
  await using resources = new AsyncDisposableStack();
  const isolated: string[] = [];
  const relayTo = async (port: number): Promise<number> => {
    const relay = createServer((near) => {
      const far = connect(port, "127.0.0.1");
      // Each end greets with its own name. Later messages also name other servers.
      const ends = new Map<Socket, string>();
      const forward = (from: Socket, to: Socket): void => {
        from.on("error", () => undefined).on("close", () => to.destroy());
        from.on("data", (data: Buffer) => {
          const name = ends.get(from) ?? /trio-member-\d/.exec(data.toString("latin1"))?.[0];
          if (name !== undefined) ends.set(from, name);
          if (![...ends.values()].some((end) => isolated.includes(end))) to.write(data);
        });
      };
      forward(near, far);
      forward(far, near);
    });
    resources.defer(() => void relay.close());
    await once(relay.listen(0, "127.0.0.1"), "listening");
    return (relay.address() as AddressInfo).port;
  };
  const ports = [await freePort(), await freePort(), await freePort()];
  const relays = (await Promise.all(ports.map(relayTo))).map((port) => `127.0.0.1:${port}`);
  const servers: TestNatsServer[] = [];
  for (const [index, port] of ports.entries()) {
    const routes = JSON.stringify(relays.toSpliced(index, 1).map((relay) => `nats://${relay}`));
    const cluster = `name: trio, listen: "127.0.0.1:${port}", advertise: "${relays[index]}", compression: off, routes: ${routes}`;
    const configuration = `server_name: ${nameOf(index)}\ncluster { ${cluster} }`;
    const { path } = resources.use(await mkdtempDisposable(join(tmpdir(), "baton-nats-")));
    const storage = `jetstream { store_dir: "${path}", sync_interval: always }`;
    servers.push(resources.use(await startNatsServer("127.0.0.1", configuration, storage, program)));
  }
  const running = resources.move();
  return {
    servers,
    isolate: (server) => void isolated.push(nameOf(servers.indexOf(server))),
    [Symbol.asyncDispose]: () => running.disposeAsync(),
  };
}
