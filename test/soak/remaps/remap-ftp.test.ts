/**
 * FTP across a remap, with vsftpd and tnftp. Each transfer needs a new connection with the instance that has the session:
 * the client opens it in passive mode (SPEC D22), and the server in active mode (D21).
 */
import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { LabFixture, until } from "../../system/lab-fixture.ts";
import { Program } from "../program.ts";

const withinMs = 30_000;
const modes = { passive: "-p", active: "-A" } as const;
/** The instances share no passive port, because a port that both use at the same moment needs `--affinity client`. */
const firstPassivePort = { "vm-a": 40_000, "vm-b": 41_000 } as const;

describe.each(["ipv4", "ipv6"] as const)("FTP over %s", (family) => {
  const programs: Program[] = [];
  const oldSessions = new Map<string, Program>();
  let directory: string;
  let fixture: LabFixture;
  let remap: RemapJson;

  function run(host: string, ...command: readonly string[]): Program {
    const program = new Program(fixture, host, command, directory);
    programs.push(program);
    return program;
  }

  async function startServer(host: string, firstPort: number): Promise<void> {
    const root = join(directory, host);
    mkdirSync(root);
    writeFileSync(join(root, "who"), `served by ${host}\n`);
    const settings = [
      family === "ipv4" ? `listen=YES\npasv_address=${fixture.publicAddress}` : "listen=NO\nlisten_ipv6=YES",
      `anonymous_enable=YES\nanon_root=${root}\nsecure_chroot_dir=${root}\nseccomp_sandbox=NO`,
      `pasv_min_port=${firstPort}\npasv_max_port=${firstPort + 100}\nconnect_from_port_20=YES\n`,
    ];
    writeFileSync(`${root}.conf`, settings.join("\n"));
    run(host, "vsftpd", `${root}.conf`);
    await until("vsftpd to listen", withinMs, async () => (await fixture.exec(host, "ss", "-Hlnt")).includes(":21 "));
  }

  function openSession(option: string): Program {
    return run("client1", "tnftp", "-a", option, fixture.publicAddress);
  }

  /** Downloads the file that names the session's server. */
  async function serverOf(session: Program): Promise<string> {
    session.output = "";
    session.child.stdin?.write("get who -\n");
    await vi.waitFor(() => expect(session.output + session.errors).toMatch(/served by \S+\s/), withinMs);
    return /served by (\S+)/.exec(session.output)?.[1] ?? "";
  }

  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "baton-ftp-"));
    chmodSync(directory, 0o755);
    fixture = await LabFixture.start("ftp", { family });
    for (const [host, port] of Object.entries(firstPassivePort)) await startServer(host, port);
    for (const [mode, option] of Object.entries(modes)) oldSessions.set(mode, openSession(option));
    for (const session of oldSessions.values()) expect(await serverOf(session)).toBe("vm-a");
    remap = await fixture.remap("vm-b", "draining");
  });

  afterAll(async () => {
    await Promise.all(programs.map((program) => program.stop()));
    await fixture?.[Symbol.asyncDispose]();
    rmSync(directory, { recursive: true });
  });

  it.each(Object.keys(modes))("an old %s session downloads from the source (D21, D22)", async (mode) => {
    expect(await serverOf(oldSessions.get(mode) ?? expect.fail())).toBe("vm-a");
  });

  it.each(Object.entries(modes))("a new %s session downloads from the target", async (_mode, option) => {
    expect(await serverOf(openSession(option))).toBe("vm-b");
  });

  it("the drain ends with the old sessions", async () => {
    expect((await fixture.show(remap.id)).phase).toBe("draining");
    for (const session of oldSessions.values()) session.child.stdin?.end("quit\n");
    const done = await fixture.follow(remap.id, ({ phase }) => phase === "completed");
    expect(done).toMatchObject({ outcome: "completed", flows: { remaining: 0, lost: 0 } });
  });
});
