/** The counters by which baton judges that packets pass a source, when the source has several links. */
import { execFileSync } from "node:child_process";
import { describe, expect, it } from "vitest";
import type { Link } from "../../../src/core/node/state.ts";
import { counterName } from "../../../src/host/dataplane/nft/names.ts";
import { agentRuleset, ListedSets } from "../../support/agent-rules.ts";
import { agentState, host, ip, plain, sourceLink, states } from "../../unit/host/dataplane/agent-states.ts";
import { Namespace } from "./namespace.ts";

/** Loads the rules, and pings a link's address once from a client. Returns each link's packets in and out. */
function passed(ruleset: string, { localPrivate }: Link, links: readonly Link[]): number[] {
  using source = new Namespace("passed-source");
  using client = new Namespace("passed-client");
  source.connect("eth0", `${localPrivate}/24`, client, "eth0", "198.51.100.7/24");
  for (const end of [source, client]) end.ip("route add default dev eth0");
  execFileSync("ip", ["netns", "exec", source.name, "sh", "-c", "cat | nft -f -"], { input: ruleset });
  client.exec("ping", "-c1", "-W20", localPrivate);
  const sets = new ListedSets(source.exec("nft", "list sets"));
  return links.flatMap(({ id }) =>
    (["passed_on", "passed_back"] as const).map((kind) => sets.packetsOf(counterName(kind, id))),
  );
}

describe("a source's counters of passed packets", () => {
  it("count for the links to both holders while the address moves on (R20)", () => {
    const links = [sourceLink, { ...sourceLink, id: 6, peer: "vm-c", peerPrivate: ip("10.77.0.13") }];
    const text = agentRuleset({ ...states.sourceSwitched, links }, host);
    expect(passed(text, sourceLink, links)).toEqual([1, 1, 1, 1]);
  });

  it("fit the kernel's rules while 200 addresses drain from a host that may translate", () => {
    const linkAt = (id: number): Link => ({ ...sourceLink, id, localPrivate: ip(`10.77.0.${20 + id}`) });
    const links = Array.from({ length: 200 }, (_, index) => linkAt(index + 1));
    const addresses = links.map(({ id, localPrivate }) => ({
      ...plain,
      address: ip(`203.0.113.${id}`),
      private: localPrivate,
      egress: { kind: "channel", link: id } as const,
    }));
    const deviceOf = new Map(links.map(({ localPrivate }) => [localPrivate, "eth0"]));
    const translating = { ...host, deviceOf, trackExternalOnly: false };
    const text = agentRuleset(agentState(addresses, links), translating);
    expect(passed(text, linkAt(200), [linkAt(1), linkAt(200)])).toEqual([0, 0, 1, 1]);
  });
});
