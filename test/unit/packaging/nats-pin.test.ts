/** bin/get-nats-server with an earlier download, and a mirror that has nothing. */
import { spawnSync } from "node:child_process";
import { hash } from "node:crypto";
import { utimesSync } from "node:fs";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it } from "vitest";
import { read, write } from "../../../packaging/release/checkout.ts";

it.each([
  ["takes the pinned program at any age", "pinned", "true", 0, /^$/],
  ["takes another program with a warning", "other", "", 0, /another version than the pinned 1\.0-1/],
  ["refuses another program for a release", "other", "true", 1, /renew the pin/],
])("bin/get-nats-server %s", async (_, program, pinnedOnly, status, message) => {
  await using work = await mkdtempDisposable(join(tmpdir(), "baton-t-pin-"));
  const [script, cache] = [join(work.path, "script"), join(work.path, "baton/nats-server-amd64-packaged")];
  write(script, read("bin/get-nats-server").replace(/(?<=^pin_amd64=).*/m, `"1.0-1 ${hash("sha256", "pinned")}"`));
  write(join(cache, "share/doc/nats-server/copyright"), "");
  write(join(cache, "bin/nats-server"), program, 0o755);
  utimesSync(join(cache, "bin/nats-server"), 0, 0);
  const settings = {
    XDG_CACHE_HOME: work.path,
    BATON_DEBIAN_MIRROR: `file:${work.path}`,
    BATON_PINNED_ONLY: pinnedOnly,
  };
  const options = { env: { ...process.env, ...settings }, encoding: "utf8" } as const;
  const result = spawnSync("sh", [script, "--for-package", "amd64", work.path], options);
  expect(result).toMatchObject({ status, stderr: expect.stringMatching(message) });
});
