/** Remaps between two hosts with real Docker engines. It needs what test/containers/engine/check names. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { protocols } from "../../../src/core/flow/flow.ts";
import { defaultMarkMask, formatMark } from "../../../src/host/dataplane/nft/mark.ts";
import { inSoak } from "../../support/variants.ts";
import { publishPort } from "../docker/published-port.ts";
import { DualLab, instances } from "../dual-lab.ts";
import {
  Conversations,
  cutAll,
  type Ends,
  everywhere,
  expectServerReset,
  startEnds,
  untilUdpSettled,
} from "../translated/conversations.ts";

const [hostPort, containerPort] = [6_001, 80];
const setUpMs = 240_000;
/** The exception that baton names for Docker's firewall, which drops other forwarded packets. */
const exception = `-I FORWARD -m mark ! --mark 0/${formatMark(defaultMarkMask)} -j ACCEPT`;

describe.each([true, ...inSoak(false)])("Docker's published ports with --userland-proxy=%s", (proxy) => {
  const resources = new AsyncDisposableStack();
  const backends = new Map<string, Ends>();
  let lab: DualLab;
  let client: Ends;
  let old: Conversations;
  const open = (server: string) => Conversations.open(client, new Map([[hostPort, server]]));

  beforeAll(async () => {
    lab = resources.use(await DualLab.start("docker"));
    client = resources.use(await startEnds(lab.fixture.namespace("client1")));
    for (const host of instances) {
      const [ports, options] = [`${hostPort}:${containerPort}`, [`--userland-proxy=${proxy}`]];
      const { namespace } = resources.use(await publishPort(lab.fixture.namespace(host), ports, options));
      const backend = resources.use(await startEnds(namespace));
      await backend.call("serve", host, containerPort, everywhere);
      backends.set(host, backend);
      await lab.fixture.exec(host, "sh", "-ec", `iptables ${exception}; ip6tables ${exception}`);
      expect((await lab.fixture.exec(host, "ss", "-Hlnp")).includes("docker-proxy")).toBe(proxy);
    }
    old = await open("vm-a");
    await old.expectAnswers("before");
  }, setUpMs);

  afterAll(() => resources.disposeAsync(), setUpMs);

  it("keep old connections and flows in the source's container, and count them (D33)", async () => {
    await lab.remap("vm-b");
    await backends.get("vm-a")?.call("push", "news");
    await old.expectHeard("news");
    await old.expectAnswers("after");
    for (const id of lab.remaps) expect((await lab.fixture.show(id)).flows.atSwitch).toBe(protocols.length);
  });

  it("give new ones to the target's container (D34)", async () => {
    await untilUdpSettled(() => lab.fixture.nft("vm-b", "list sets inet"));
    const fresh = await open("vm-b");
    await fresh.expectAnswers("hello");
    await fresh.close();
  });

  it("are reset at both ends by a cut (D35)", async () => {
    for (const report of await cutAll(lab.fixture, lab.remaps)) {
      expect(report.flows).toMatchObject({ cut: protocols.length, lost: 0 });
      expect(JSON.stringify(report)).not.toContain("could not reset");
    }
    await old.expectReset();
    await expectServerReset(backends.get("vm-a") as Ends, "vm-a");
  });
});
