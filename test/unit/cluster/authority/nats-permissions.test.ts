import { expect, it } from "vitest";
import { natsConfiguration } from "../../../../src/cluster/authority/nats-configuration.ts";
import { accessOf } from "../../../../src/cluster/authority/nats-permissions.ts";

const tls = { certificateFile: "/c", keyFile: "/k" };
const user = { role: "agent", name: "vm-a", natsKey: `U${"A".repeat(55)}` } as const;

it("an agent's subjects have its name in place of NAME, and nowhere else (SPEC A7)", () => {
  const { publish, subscribe } = accessOf(user);
  expect(subscribe).toEqual(["_INBOX.agent.vm-a.>", "baton.resync.vm-a", "baton.resync-all"]);
  expect(publish).toContain("$JS.API.STREAM.NAMES");
  expect([...publish, ...subscribe].filter((subject) => subject.split(".").includes("NAME"))).toEqual([]);
});

it("a key that is not one is left out of nats-server's configuration", () => {
  const text = natsConfiguration([user, { ...user, natsKey: "x } }" }], "refused", tls);
  expect(text.match(/nkey:/g)).toHaveLength(1);
  expect(text).not.toContain("x }");
  expect(text).not.toContain("no_auth_user");
});

it("clients without a key keep a user of their own, because nats-server can't drop it while it runs", () => {
  expect(natsConfiguration([], "everything", undefined)).toContain("{ user: anonymous, password: anonymous }");
  expect(natsConfiguration([], "nothing", tls)).toContain('publish: { deny: ">" }, subscribe: { deny: ">" }');
});
