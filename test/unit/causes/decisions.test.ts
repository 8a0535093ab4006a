/** Each decision is reached by its cause under other wording, and by the phrase of a peer that sends no cause. */
import { status } from "@grpc/grpc-js";
import { ErrorCode as NatsCode, NatsError } from "nats";
import { describe, expect, it, onTestFinished } from "vitest";
import { obstacleChecks } from "../../../services/cli/doctor/floating.ts";
import { expectEvacuated } from "../../../services/cli/shutdown/evacuate-self.ts";
import { unlessSilent } from "../../../services/cli/status/gather.ts";
import { withUpgradeAdvice } from "../../../services/cli/status/show.ts";
import { fleetOf } from "../../../services/console/model/fleet.ts";
import { plain } from "../../../services/console/model/tables.ts";
import { askPeer } from "../../../services/coordinator/control.ts";
import { useIdentity } from "../../../src/cluster/authority/own-identity.ts";
import { BusError } from "../../../src/cluster/bus/bus.ts";
import { lacksStorage } from "../../../src/cluster/bus/nats-fault.ts";
import { AuthorityServiceService } from "../../../src/cluster/gen/baton/v1/authority.ts";
import { ControlServiceService } from "../../../src/cluster/gen/baton/v1/control.ts";
import { RemapServiceClient, RemapServiceService } from "../../../src/cluster/gen/baton/v1/remap.ts";
import { ErrorInfo, Status } from "../../../src/cluster/gen/google/rpc/status.ts";
import { ClockReporter } from "../../../src/cluster/rpc/client/clock-reporter.ts";
import { CallFailed, Failover } from "../../../src/cluster/rpc/client/failover.ts";
import { keepIdentity } from "../../../src/cluster/rpc/client/identity-keeper.ts";
import { fromServiceError, timeoutError, toServiceError, wasNeverSent } from "../../../src/cluster/rpc/codec/errors.ts";
import { evacuationFromProto, evacuationToProto } from "../../../src/cluster/rpc/codec/evacuation-codec.ts";
import { instanceFromProto, instanceToProto } from "../../../src/cluster/rpc/codec/inventory-codec.ts";
import { remapFromProto, remapToProto } from "../../../src/cluster/rpc/codec/remap-codec.ts";
import { type Service, serveGrpc } from "../../../src/cluster/rpc/server/server.ts";
import type { Cause } from "../../../src/core/api/cause.ts";
import { hasReached } from "../../../src/core/api/goal.ts";
import { remapMessage, remapOfMessage, remapToJson } from "../../../src/core/api/remap-json.ts";
import type { Result } from "../../../src/core/api/result.ts";
import type { InstanceView } from "../../../src/core/api/views.ts";
import { parseIpAddress } from "../../../src/core/flow/address.ts";
import { heldBack } from "../../../src/core/status/findings.ts";
import { isPortInUse, ListenFault } from "../../../src/runtime/listen-fault.ts";
import { testAuthority, testIdentity } from "../../support/identities.ts";
import { quietLog } from "../../support/tracker.ts";
import { baton } from "../cli/baton.ts";
import { serveCluster } from "../cli/fake-cluster.ts";
import { serveFake, socketDirectory } from "../cluster/rpc/fake-remaps.ts";
import { freshRemap } from "../cluster/rpc/remap-samples.ts";
import { tablesOf } from "../console/rows.ts";

const { signal } = new AbortController();
const reworded = "quite different words";

/** What a peer sends. */
interface Sent {
  readonly text: string;
  readonly cause?: Cause;
}

/** Whether each way of sending reaches the decision. */
function ways(cause: Cause, released: string): [name: string, sent: Sent, isReached: boolean][] {
  return [
    ["its cause under other wording", { cause, text: reworded }, true],
    ["the phrase of 0.5.0 without a cause", { text: released }, true],
    ["no phrase and no cause", { text: reworded }, false],
    ["the phrase beside another cause", { cause: "other", text: released }, false],
  ];
}

function refusal({ text, cause }: Sent): Error {
  const error = toServiceError({ code: "ACCESS_DENIED", message: text, ...(cause && { cause }) });
  if (cause !== undefined) return error;
  const info = ErrorInfo.encode({ reason: "ACCESS_DENIED", domain: "baton", metadata: {} }).finish();
  const details = [{ typeUrl: "type.googleapis.com/google.rpc.ErrorInfo", value: Buffer.from(info) }];
  const encoded = Status.encode({ code: status.PERMISSION_DENIED, message: text, details }).finish();
  error.metadata.set("grpc-status-details-bin", Buffer.from(encoded));
  return error;
}

const failedCall = (sent: Sent): CallFailed => new CallFailed(fromServiceError(refusal(sent)));

/** A coordinator that refuses every call, and a member of its cluster. */
async function refusingCoordinator(sent: Sent) {
  const authority = await testAuthority();
  const refuse = (_call: unknown, answer: (error: Error) => void): void => answer(refusal(sent));
  const services: Service[] = [
    [AuthorityServiceService, { getTrust: refuse }],
    [ControlServiceService, { getControlPlan: refuse }],
    [RemapServiceService, { getRemap: refuse }],
  ];
  const identity = await testIdentity(authority, { role: "coordinator", name: "c1" });
  const server = await serveGrpc({ endpoints: ["127.0.0.1:0"], services, identity, signal });
  onTestFinished(() => Promise.resolve(server[Symbol.asyncDispose]()));
  const member = await testIdentity(authority, { role: "coordinator", name: "c2" });
  const endpoint = server.endpoints[0] ?? "";
  member.replace({ coordinators: [endpoint] });
  return { endpoint, member };
}

function accepted<T>(result: Result<T, string>): T {
  if (!result.ok) throw new Error(result.error);
  return result.value;
}

function receivedInstance(more: Partial<InstanceView>): InstanceView {
  const view = { name: "vm-a", privateAddresses: [], addresses: [], connected: true, version: "1", ...more };
  return accepted(instanceFromProto(instanceToProto(view)));
}

describe.each(ways("revoked", "the certificate of c2 is revoked"))("a revocation, by %s", (_, sent, isReached) => {
  it("decides whether a member takes itself for revoked", async () => {
    const { member } = await refusingCoordinator(sent);
    useIdentity(member);
    onTestFinished(() => useIdentity(undefined));
    const end = new AbortController();
    await keepIdentity({ log: Object.assign(quietLog.child({}), { warn: () => end.abort() }) }, end.signal);
    expect(member.isRevoked).toBe(isReached);
  });

  it("decides whether a control host takes itself for removed", async () => {
    const { endpoint, member } = await refusingCoordinator(sent);
    expect(await askPeer(endpoint, member, signal)).toBe(isReached ? "revoked" : undefined);
  });
});

describe.each(ways("clock", "the certificate is not valid now (X)"))("a wrong clock, by %s", (_, sent, isReached) => {
  it("decides whether a caller tries another coordinator", async () => {
    const { endpoint, member } = await refusingCoordinator(sent);
    using directory = socketDirectory();
    const value = remapToProto(freshRemap);
    await using _other = await serveFake(directory.endpoint("2"), { get: async () => ({ ok: true, value }) });
    using failover = new Failover([endpoint, directory.endpoint("2")], { security: member });
    // Otherwise the caller may skip a coordinator whose handshake is slow.
    using alone = new Failover([endpoint], { security: member });
    const terms = { signal, repeatable: true, skipsUnsupported: true };
    const asked = alone.call(RemapServiceClient, "getRemap", { id: "" }, terms);
    await expect(asked).rejects.toMatchObject({ unreachable: isReached });
    if (isReached) expect(await failover.call(RemapServiceClient, "getRemap", { id: "" }, terms)).toEqual(value);
  });

  it("decides whether a node reports its time", async () => {
    let reports = 0;
    const member = await testIdentity(await testAuthority(), { role: "agent", name: "vm-a" });
    using reporter = new ClockReporter(member, () => {
      reports++;
      return [];
    });
    reporter.noteFailure(failedCall(sent));
    expect(reports).toBe(Number(isReached));
  });

  it("decides whether baton status goes on without the leader", async () => {
    const [outcome] = await Promise.allSettled([unlessSilent(Promise.reject(failedCall(sent)), signal)]);
    expect(outcome?.status).toBe(isReached ? "fulfilled" : "rejected");
  });
});

it("a server's expired certificate is the cause of a failed call, although the last coordinator is only down", async () => {
  const authority = await testAuthority("test", Date.now() - 86_400_000);
  const identity = await testIdentity(authority, { role: "coordinator", name: "c1", atMs: Date.now() - 43_200_000 });
  await using server = await serveGrpc({ endpoints: ["127.0.0.1:0"], services: [], identity, signal });
  using directory = socketDirectory();
  const security = await testIdentity(authority, { role: "view", name: "alice" });
  using failover = new Failover([...server.endpoints, directory.endpoint("down")], { security });
  const asked = failover.call(RemapServiceClient, "getRemap", { id: "" }, { signal, repeatable: true });
  await expect(asked).rejects.toMatchObject({ unreachable: true, received: { cause: "clock" } });
});

it.each(ways("role", "vm-b has the role agent, and X is for view"))(
  "baton status advises an upgrade by %s",
  (_, sent, isReached) => {
    expect(String(withUpgradeAdvice(failedCall(sent))).includes("the coordinator's version")).toBe(isReached);
  },
);

it.each(ways("source-offline", "to report its open connections; it is not connected"))(
  "--wait draining returns without the source's count by %s",
  (_, { text, cause }, isReached) => {
    const waitingFor = [{ node: "vm-a", sinceMs: 1, what: text, ...(cause && { cause }) }];
    const remap = { ...freshRemap, phase: "draining", flowsUnknown: true, waitingFor } as const;
    expect(hasReached(accepted(remapFromProto(remapToProto(remap))), "draining")).toBe(isReached);
    const ofEvent = remapOfMessage(remapMessage.parse(remapToJson(remap)), parseIpAddress);
    expect(ofEvent && hasReached(ofEvent, "draining")).toBe(isReached);
  },
);

it.each(ways("floating-in-use", "vm-a is in use: it holds the floating address 10.0.1.100"))(
  "the evacuation at shutdown succeeds beside a floating address by %s",
  (_, { text, cause }, isReached) => {
    const message = evacuationToProto({
      ...{ id: "e1", source: "vm-a", requestedBy: "vm-a", startedAtMs: 1, parallel: 1, policy: freshRemap.policy },
      ...{ moves: [], inUse: text, ...(cause && { inUseCause: cause }) },
      phase: "completed",
    });
    const ending = () => expectEvacuated(accepted(evacuationFromProto(message)));
    if (isReached) expect(ending).not.toThrow();
    else expect(ending).toThrow(text);
  },
);

it.each(ways("roll-call", "the store was restored: wait"))(
  "baton status tells a roll call from a lost store by %s",
  (_, { text, cause }, isReached) => {
    const instances = [receivedInstance({ heldBack: text, ...(cause && { heldBackCause: cause }) })];
    expect(heldBack({ instances, gateways: [] })?.text.includes("may be lost")).toBe(!isReached);
  },
);

it.each(ways("no-standby", "203.0.113.10 has no healthy standby: vm-b is not connected"))(
  "the console tells a risk from a trouble by %s",
  (_, { text, cause }, isReached) => {
    const row = plain(receivedInstance({ troubles: [text], ...(cause && { troubleCauses: [cause] }) }));
    expect(fleetOf(tablesOf([row], []))).toMatchObject([isReached ? { risks: [text] } : { troubles: [text] }]);
  },
);

it("--json shows the causes beside the texts", async () => {
  using directory = socketDirectory();
  const env = { BATON_ENDPOINT: directory.endpoint("c.sock") };
  const instance = { heldBack: "a", heldBackCause: "adoption", troubles: ["b"], troubleCauses: ["disk"] } as const;
  await using _cluster = await serveCluster(env.BATON_ENDPOINT, { instance });
  expect(JSON.parse((await baton(["instances", "--json"], env)).out)).toMatchObject([instance]);
  expect(JSON.parse((await baton(["status", "--json"], env)).out).findings).toEqual(
    expect.arrayContaining([
      expect.objectContaining({ id: "held-back", causes: ["adoption"] }),
      expect.objectContaining({ id: "node-troubles", causes: ["disk"] }),
    ]),
  );
});

describe("within one process, the wording does not decide", () => {
  it("whether a stream lacks room", () => {
    const error = (code: number): BusError => {
      const cause = new NatsError(reworded, NatsCode.Unknown);
      cause.api_error = { code: 500, err_code: code, description: reworded };
      return new BusError(reworded, { cause });
    };
    expect([lacksStorage(error(10047)), lacksStorage(error(10008))]).toEqual([true, false]);
  });

  it("whether a port is in use", () => {
    const fault = (code: string): Error =>
      Object.assign(new ListenFault("listen", ":1", Object.assign(new Error(), { code })), { message: reworded });
    expect([isPortInUse(fault("EADDRINUSE")), isPortInUse(fault("EACCES"))]).toEqual([true, false]);
  });

  it("whether a call was never sent", () => {
    const received = (awaited: "answer" | "connection") =>
      fromServiceError(Object.assign(timeoutError(1, awaited), { message: reworded, details: reworded }));
    expect([wasNeverSent(received("connection")), wasNeverSent(received("answer"))]).toEqual([true, false]);
  });

  it("whether baton doctor is silent about keepalived on a host that never drains", () => {
    const obstacle = { found: reworded, next: "", refuses: false };
    const absent = { ...obstacle, isMoverAbsent: true } as const;
    expect(obstacleChecks("drain", [obstacle, absent], false)).toHaveLength(1);
    expect(obstacleChecks("drain", [obstacle, absent], true)).toHaveLength(2);
  });
});
