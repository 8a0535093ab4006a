import { describe, expect, it } from "vitest";
import { serverNames } from "../../../../src/cluster/authority/server-names.ts";
import { createToken, formatToken, parseToken } from "../../../../src/cluster/authority/token.ts";
import { join } from "../../../../src/cluster/rpc/client/join-client.ts";
import { nameFault } from "../../../../src/core/api/name.ts";
import { nameField } from "../../../../src/runtime/config-fields.ts";
import { testAuthority } from "../../../support/identities.ts";

describe("the rule for names", () => {
  it.each([
    ["vm-a", ["existing", "person", "node"]],
    ["a".repeat(63), ["existing", "person", "node"]],
    ["john.doe", ["existing", "person"]],
    ["Alice", ["existing", "person"]],
    ["a_b", ["existing", "person"]],
    ["john.d.", ["existing"]],
    ["a..b", ["existing"]],
    ...["", "-a", ".a", "a b", "a*", "a>", "a\n", "ä", "a".repeat(64)].map((name): [string, string[]] => [name, []]),
  ])("accepts %j for %j", (name, uses) => {
    const all = ["existing", "person", "node"] as const;
    expect(all.filter((use) => nameFault(name, use) === undefined)).toEqual(uses);
    expect(nameField.safeParse(name).success).toBe(uses.includes("node"));
  });

  it("keeps a host from sending a token whose name its service would refuse", async () => {
    const made = createToken({ role: "agent", name: "web1.example.com" }, (await testAuthority()).certificate);
    expect(parseToken(formatToken(made))).toEqual(made);
    const keys = { publicKey: "", natsKey: "", retrySecret: "", nowMs: 0n };
    await expect(join("127.0.0.1:1", made, keys, AbortSignal.timeout(5_000))).rejects.toThrow(
      "the token is for web1.example.com, and the name of a node has",
    );
  });
});

describe("the names of a server", () => {
  it("are the hosts of endpoints and URLs, without those that nobody can dial", () => {
    const places = ["C1.example.com.:7400", "nats://user:secret@nats:4222", "[FD00:0::1]:7400", "fd00::1", "10.0.0.1"];
    const others = ["unix:/run/x.sock", "0.0.0.0:7400", "[::]:7400", "*.example.com", "::ffff:10.0.0.1", ""];
    expect(serverNames([...places, ...others])).toEqual(["c1.example.com", "nats", "fd00::1", "10.0.0.1"]);
  });
});
