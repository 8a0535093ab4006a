/** A host loses its power just after the cluster has confirmed a change. Its disk keeps only what was flushed. */
import { expect } from "vitest";
import { patiently } from "../site.ts";
import type { Trouble } from "../trouble.ts";
import { absenceOf } from "./absence.ts";

const added = "10.77.0.120";
const group = "before-the-cut";

export const powerCut: Trouble = {
  name: "power cut",
  silencesHost: true,
  failsOver: ({ role }) => role === "holder",
  async begin({ site, host, role, holder, standby }) {
    const instance = role === "standby" ? standby : holder;
    await site.cluster.done("c1", ["addresses", "add", added, "--instance", instance, "--edge", "lan"]);
    await site.cluster.done("c1", ["addresses", "set", added, "--group", group]);
    await site.cutPower([host]);
  },
  cause: absenceOf,
  async meanwhile({ site, role, standby }) {
    if (role === "holder") await expect.poll(() => site.holders(), patiently).toContain(standby);
  },
  end: ({ site, host }) => site.boot(host),
  async afterwards({ site }) {
    const listed = await site.cluster.eventually<object[]>("c1", ["addresses"]);
    expect(listed).toContainEqual(expect.objectContaining({ address: added, group }));
    // The change must have come from the store, and not from the nodes' receipts.
    expect((await site.settled()).findings.map(({ id }) => id)).not.toContain("store-adopted");
    await site.cluster.done("c1", ["addresses", "rm", added]);
  },
};
