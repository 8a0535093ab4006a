import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { findNats } from "../../../src/runtime/discovery.ts";

it("root on a control host reads NATS as its coordinator, unless it names an identity", async () => {
  const directory = mkdtempSync(join(tmpdir(), "baton-discovery-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const ofHost = join(directory, "state/identity/coordinator.json");
  mkdirSync(join(directory, "state/identity"), { recursive: true });
  writeFileSync(ofHost, "{}");
  const caller = { endpoints: [`unix:${directory}/run/coordinator.sock`], person: "/keys/identity.json" };
  const env = { BATON_DIRECTORY: directory };
  expect(await findNats(env, caller)).toMatchObject({ identity: ofHost });
  expect(await findNats({ ...env, BATON_IDENTITY: caller.person }, caller)).toMatchObject({ identity: caller.person });
});
