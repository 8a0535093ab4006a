/** Each cell of the table of roles and gRPC calls, against a server with TLS (SPEC A2, A3). */

import { type Client, Metadata, type ServiceDefinition, type UntypedServiceImplementation } from "@grpc/grpc-js";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { type CallerRole, callAccess, callerRoles } from "../../../../src/cluster/authority/call-access.ts";
import type { Authority } from "../../../../src/cluster/authority/certificate.ts";
import type { Identity } from "../../../../src/cluster/authority/identity.ts";
import { AuthorityServiceService } from "../../../../src/cluster/gen/baton/v1/authority.ts";
import { ClusterServiceService } from "../../../../src/cluster/gen/baton/v1/cluster.ts";
import { ControlServiceService } from "../../../../src/cluster/gen/baton/v1/control.ts";
import { EvacuationServiceService } from "../../../../src/cluster/gen/baton/v1/evacuation.ts";
import { InventoryServiceService } from "../../../../src/cluster/gen/baton/v1/inventory.ts";
import { MaintenanceServiceService } from "../../../../src/cluster/gen/baton/v1/maintenance.ts";
import { NodeServiceService } from "../../../../src/cluster/gen/baton/v1/node.ts";
import { OwnerServiceService } from "../../../../src/cluster/gen/baton/v1/owner.ts";
import { RemapServiceService } from "../../../../src/cluster/gen/baton/v1/remap.ts";
import { StatusServiceService } from "../../../../src/cluster/gen/baton/v1/status.ts";
import { TrackerServiceService } from "../../../../src/cluster/gen/baton/v1/tracker.ts";
import { WatchServiceService } from "../../../../src/cluster/gen/baton/v1/watch.ts";
import { HealthClient, HealthService } from "../../../../src/cluster/gen/grpc/health/v1/health.ts";
import { dial } from "../../../../src/cluster/rpc/client/client.ts";
import { fromServiceError } from "../../../../src/cluster/rpc/codec/errors.ts";
import { drainToProto } from "../../../../src/cluster/rpc/codec/evacuation-codec.ts";
import type { RefusedCall } from "../../../../src/cluster/rpc/server/access.ts";
import { type GrpcServer, type Service, serveGrpc } from "../../../../src/cluster/rpc/server/server.ts";
import { testAuthority, testIdentity } from "../../../support/identities.ts";

const definitions: readonly ServiceDefinition[] = [
  AuthorityServiceService,
  ControlServiceService,
  MaintenanceServiceService,
  ClusterServiceService,
  EvacuationServiceService,
  StatusServiceService,
  InventoryServiceService,
  NodeServiceService,
  OwnerServiceService,
  RemapServiceService,
  TrackerServiceService,
  WatchServiceService,
];

/** A service that only shows that the call has reached it. */
function reached(definition: ServiceDefinition): Service {
  const handlers = Object.entries(definition).map(([name, { requestStream, responseStream }]) => {
    const stream = (call: { emit: (event: string, error: object) => void }) => call.emit("error", answer);
    const unary = (_: unknown, callback: (error: object) => void) => callback(answer);
    return [name, requestStream || responseStream ? stream : unary];
  });
  return [definition, Object.fromEntries(handlers) as UntypedServiceImplementation];
}
const answer = Object.assign(new Error("reached"), { code: 12, details: "reached" });

const methods = [...definitions, HealthService as ServiceDefinition].flatMap((definition) => Object.values(definition));
const { evacuateSelf, planDrain, drain, undoDrain } = EvacuationServiceService;
const reflection = Object.keys(callAccess).filter((call) => call.startsWith("grpc.reflection."));

describe("the table of gRPC calls", () => {
  let authority: Authority;
  let server: GrpcServer;
  const refused: RefusedCall[] = [];
  const clients = new Map<CallerRole, Client>();

  beforeAll(async () => {
    authority = await testAuthority();
    const identity = await testIdentity(authority, { role: "coordinator", name: "c1" });
    const { signal } = new AbortController();
    const services = definitions.map(reached);
    const onRefused = (call: RefusedCall): void => void refused.push(call);
    server = await serveGrpc({ endpoints: ["127.0.0.1:0"], services, signal, identity, onRefused });
    for (const role of callerRoles) clients.set(role, clientOf(await identityOf(role)));
  });

  afterAll(async () => {
    for (const client of clients.values()) client.close();
    await server?.[Symbol.asyncDispose]();
  });

  async function identityOf(role: CallerRole): Promise<Identity> {
    if (role !== "guest") return await testIdentity(authority, { role, name: `the-${role}` });
    const { guestIdentity } = await import("../../../../src/cluster/rpc/client/join-client.ts");
    return guestIdentity("test", authority.certificate);
  }

  function clientOf(identity: Identity): Client {
    return dial(HealthClient, server.endpoints[0] ?? "", {}, identity);
  }

  async function call(role: CallerRole, path: string, name = `the-${role}`, more = {}): Promise<string> {
    const client = clients.get(role);
    if (client === undefined) throw new Error(`no client for ${role}`);
    return await new Promise((resolve) => {
      const request = (): Buffer =>
        path === evacuateSelf.path
          ? evacuateSelf.requestSerialize({ source: name, withinMs: 0, idempotencyKey: "", requestedBy: "" })
          : path === undoDrain.path
            ? undoDrain.requestSerialize({ source: name, id: "e1", failing: [], idempotencyKey: "", requestedBy: "" })
            : path.endsWith("Drain")
              ? drain.requestSerialize(drainToProto({ source: name, ...more }))
              : Buffer.alloc(0);
      const stream = client.makeBidiStreamRequest(path, request, (bytes) => bytes, new Metadata());
      stream.once("error", (error) => resolve(fromServiceError(error).code));
      stream.once("data", () => {
        resolve("answered");
        // A watch of the health does not end by itself.
        stream.cancel();
      });
      stream.once("end", () => resolve("answered"));
      stream.on("error", () => undefined);
      stream.write({});
      stream.end();
    });
  }

  it("has every call that a server of baton offers, and no other", () => {
    const offered = methods.map(({ path }) => path.slice(1));
    expect(Object.keys(callAccess).toSorted()).toEqual([...offered, ...reflection].toSorted());
  });

  it("lets agents, gateways and trackers change only what concerns themselves", () => {
    const reads = /^grpc\.|TrackerService|\/(?:Get|List|Watch|Plan|Preview)/;
    const changes = Object.entries(callAccess).filter(
      ([name, roles]) => !reads.test(name) && roles.some((role) => ["agent", "gateway", "tracker"].includes(role)),
    );
    expect(changes.map(([name]) => name.split("/")[1])).toEqual([
      "Connect",
      "EvacuateSelf",
      "Drain",
      "UndoDrain",
      "Renew",
      "ReportAuthority",
    ]);
  });

  it("refuses an agent that evacuates another instance", async () => {
    for (const { path } of [evacuateSelf, planDrain, drain, undoDrain])
      expect(await call("agent", path, "another")).toBe("ACCESS_DENIED");
    expect(await call("operate", drain.path, "another")).not.toBe("ACCESS_DENIED");
  });

  it("refuses an agent that chooses the targets of its drain", async () => {
    expect(await call("agent", drain.path, "the-agent", { to: ["another"] })).toBe("ACCESS_DENIED");
  });

  const cells = Object.entries(callAccess).flatMap(([name, roles]) =>
    callerRoles.map((role) => [role, name, roles.includes(role) ? "may" : "may not"] as const),
  );

  it.each(cells)("%s: %s: %s", async (role, name, allowed) => {
    const outcome = await call(role, `/${name}`);
    if (allowed === "may") expect(outcome).not.toBe("ACCESS_DENIED");
    else {
      expect(outcome).toBe("ACCESS_DENIED");
      expect(refused.at(-1)).toMatchObject({ call: name });
    }
  });
});
