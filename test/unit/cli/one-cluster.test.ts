/** The hosts that `baton init` and `baton join` let pass, although they have files of a cluster. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import { authorityFileOf, type HostFiles, hostFiles } from "../../../services/cli/setup/host-files.ts";
import { expectClusterOfToken, expectNoCluster } from "../../../services/cli/setup/one-cluster.ts";
import type { NodeRole } from "../../../src/cluster/authority/role.ts";
import { createToken } from "../../../src/cluster/authority/token.ts";
import { serveGrpc } from "../../../src/cluster/rpc/server/server.ts";
import { testAuthority, testIdentity } from "../../support/identities.ts";

let files: HostFiles;
beforeEach(() => {
  files = hostFiles(mkdtempSync(join(tmpdir(), "baton-host-")));
});
afterEach(() => rmSync(files.configuration, { recursive: true }));

/** Each call makes a new CA. `cluster`: undefined for one without certificates. */
async function configure(role: NodeRole, cluster: string | undefined, settings: object = {}): Promise<void> {
  const identity = cluster && join(files.configuration, `${role}.json`);
  if (identity) {
    const { content } = await testIdentity(await testAuthority(cluster), { role, name: "vm-b" });
    writeFileSync(identity, JSON.stringify(content), { mode: 0o600 });
  }
  writeFileSync(join(files.configuration, `${role}.yaml`), JSON.stringify({ name: "vm-b", identity, ...settings }));
}

it("a host may join its own cluster under a new CA, and another one if its agent is pointed there (A16)", async () => {
  const authority = await testAuthority("new");
  await using server = await serveGrpc({
    endpoints: ["127.0.0.1:0"],
    services: [],
    identity: await testIdentity(authority, { role: "coordinator", name: "c1" }),
    signal: new AbortController().signal,
  });
  const [endpoint = ""] = server.endpoints;
  const token = createToken({ role: "agent", name: "vm-b" }, authority.certificate);
  const check = () => expectClusterOfToken({ files, endpoint }, token, ["agent"]);
  await configure("agent", "new", { coordinators: ["127.0.0.1:1"] });
  await expect(check()).resolves.toBeUndefined();
  await configure("agent", "lost", { coordinators: ["127.0.0.1:1"] });
  await expect(check()).rejects.toMatchObject({ exitCode: 3, next: expect.stringContaining("Without a backup") });
  await configure("agent", "lost", { coordinators: [endpoint] });
  await expect(check()).resolves.toBeUndefined();
  await configure("tracker", "lost");
  await expect(check()).rejects.toThrow("belongs to the cluster lost with its tracker");
});

it.each([
  [{ floating: [] }, false],
  [{ coordinators: ["127.0.0.1:7400"] }, false],
  [{ coordinators: ["control.example:7400"] }, false],
  [{ coordinators: ["203.0.113.41:7400"] }, true],
])("`baton init` beside an agent without a certificate and with %j refuses: %s (A16)", async (settings, refuses) => {
  await configure("agent", undefined, settings);
  if (refuses) expect(() => expectNoCluster(files)).toThrow("belongs to a cluster without certificates");
  else expect(() => expectNoCluster(files)).not.toThrow();
});

it("`baton init` can be repeated if it was interrupted before it wrote the CA (A16)", async () => {
  await configure("coordinator", "first", { authority: { file: authorityFileOf(files) } });
  await configure("agent", "first", { coordinators: ["127.0.0.1:7400"] });
  expect(() => expectNoCluster(files)).not.toThrow();
  await configure("agent", "other", { coordinators: ["127.0.0.1:7400"] });
  expect(() => expectNoCluster(files)).toThrow("belongs to the cluster other with its agent");
});
