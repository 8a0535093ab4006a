/** The setting that makes NATS flush, with each nats-server that the tests have. */
import { spawn, spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { checkSync } from "../../../services/cli/doctor/nats-sync.ts";
import { syncSetting } from "../../../src/cluster/bus/nats-sync.ts";
import { repositoryRoot } from "../../check/files.ts";
import { killed } from "../../support/killed.ts";
import { newNatsServer } from "../../support/nats-server.ts";

const script = join(repositoryRoot, "bin/start-nats-server");
const directory = mkdtempSync(join(tmpdir(), "baton-sync-"));
const file = join(directory, "nats.conf");
const store = JSON.stringify(join(directory, "store"));
const soon = { timeout: 30_000 };
const doctor = (...servers: string[]) => checkSync(servers, directory, AbortSignal.timeout(soon.timeout));
afterAll(() => rmSync(directory, { recursive: true }));

function updated(text: string): string {
  writeFileSync(file, text);
  expect(spawnSync(script, ["--update-config", file]).status).toBe(0);
  return readFileSync(file, "utf8");
}

describe.each(["nats-server", ...(newNatsServer ? [newNatsServer] : [])])("%s", (program) => {
  it.each([
    ["of version 0.7.0", `jetstream { store_dir: ${store} }\n`],
    ["by hand", `# sync_interval: "1m"\r\nJetStream: {\r\n  store_dir = ${store}\r\n}\r\n`],
  ])("flushes after a start with a file %s, or doctor names its version", async (_what, block) => {
    rmSync(file, { force: true });
    writeFileSync(file, `listen: "127.0.0.1:-1"\nhttp: "127.0.0.1:-1"\nports_file_dir: "${directory}"\n${block}`, {
      mode: 0o640,
    });
    expect(await doctor()).toMatchObject([{ state: "limited", found: expect.stringContaining(file) }]);

    const server = spawn(script, ["--config", file], { env: { ...process.env, BATON_NATS_SERVER: program } });
    await using _ended = { [Symbol.asyncDispose]: () => killed(server) };
    let log = "";
    server.stderr.on("data", (text) => (log += text));
    const ports = () => JSON.parse(readFileSync(join(directory, `nats-server_${server.pid}.ports`), "utf8"));
    await expect.poll(ports, soon).toHaveProperty("monitoring");
    const { version, jetstream } = (await (await fetch(`${ports().monitoring[0]}/varz`)).json()) as {
      version: string;
      jetstream: { config: { sync_always?: true } };
    };

    const isOld = version.startsWith("2.9.");
    expect(jetstream.config.sync_always).toBe(isOld ? undefined : true);
    const named = { state: "limited", found: expect.stringContaining(`has version ${version}`) };
    expect(await doctor(ports().nats[0])).toMatchObject(isOld ? [named] : []);
    expect(statSync(file).mode & 0o777).toBe(0o640);
    server.kill("SIGHUP");
    await expect.poll(() => log, soon).toContain("Reloaded server configuration");
  });
});

it("the script adds baton's setting once, and keeps an operator's own interval", async () => {
  const once = updated(`jetstream { store_dir: ${store} }\n`);
  expect(once).toContain(syncSetting);
  expect(updated(once)).toBe(once);
  const own = `jetstream {\n  store_dir: ${store}\n  sync_interval: "10s"\n}\n`;
  expect(updated(own)).toBe(own);
  expect(await doctor()).toMatchObject([{ name: "nats sync", state: "limited" }]);
});

it("the file of compose.hosts.yaml has the setting", () => {
  expect(readFileSync(join(repositoryRoot, "packaging/compose/nats.conf"), "utf8")).toContain(syncSetting);
});
