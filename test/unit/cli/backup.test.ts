/** The file of a backup, and what a restore makes of a saved host. */

import { createHash, randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { parse, parseDocument } from "yaml";
import {
  isReplaceable,
  readArchive,
  type SavedHost,
  unpack,
  writeArchive,
} from "../../../services/cli/backup/archive.ts";
import { renewCredentials } from "../../../services/cli/backup/credentials.ts";
import { movedEndpoint, moveEndpoints } from "../../../services/cli/backup/relocate.ts";
import { type NewHost, restoredServices } from "../../../services/cli/backup/restored-services.ts";
import { checkVersion } from "../../../services/cli/backup/restored-store.ts";
import { reasonToLeave, type Succession } from "../../../services/cli/backup/saved-nodes.ts";
import { addressOf, checkHost, markerFile, ownNodes, serviceMarkerFile } from "../../../services/cli/backup/target.ts";
import type { HostAddress } from "../../../services/cli/config/host-facts.ts";
import { hostFiles, prepareFiles } from "../../../services/cli/setup/host-files.ts";
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { namesIn } from "../../../src/cluster/authority/server-names.ts";
import { Enrolment } from "../../../src/coordinator/authority/enrolment.ts";
import { parsePrefix } from "../../../src/core/flow/address.ts";

const directory = mkdtempSync(join(tmpdir(), "baton-backup-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));
const { signal } = new AbortController();
const dayMs = 86_400_000;

const host: SavedHost = {
  name: "c1",
  address: "10.77.0.4",
  files: hostFiles(undefined),
  nats: { port: 4222 },
  services: [
    {
      role: "coordinator",
      identity: "{}",
      configuration: [
        "# The operator's comment.",
        'listen: ["10.77.0.4:7400", "unix:/run/baton/coordinator.sock"]',
        'trackers: ["10.77.0.4:7410", "10.77.0.41:7410"]',
        'nats: { servers: ["10.77.0.4:4222", "10.77.0.5:4222"] }',
        'fabric: ["10.77.0.4/24"]',
        "store: { replicas: 3 }",
        "identity: /secrets/coordinator.json",
        "authority: { file: /var/lib/baton/identity/authority.json }",
      ].join("\n"),
    },
    {
      role: "gateway",
      configuration: "publicDevice: eth0\nfabricDevice: eth1\nstateDirectory: /var/lib/baton/gateway",
    },
  ],
};

async function written(name: string, contents: readonly Buffer[]): Promise<string> {
  const snapshots = contents.map((content, index) => {
    const file = join(directory, `${name}-${index}`);
    writeFileSync(file, content);
    return { file, saved: { config: { name: `S${index}` }, state: { messages: 1, last_seq: 1 } } };
  });
  const file = join(directory, name);
  await writeArchive(file, { version: "0.3.0", natsVersion: "2.15.1", createdAtMs: 1, host, snapshots }, signal);
  return file;
}

describe("the file of a backup", () => {
  it("gives back the host and every snapshot", async () => {
    const contents = [randomBytes(600_000), Buffer.alloc(0), randomBytes(1)];
    const archive = await readArchive(await written("whole", contents), signal);
    expect(archive.manifest.host).toEqual(host);
    const snapshots = await unpack(archive, directory, signal);
    expect(snapshots.map(({ file }, index) => contents[index]?.equals(readFileSync(file)))).toEqual([true, true, true]);
  });

  it("is refused if it is cut short anywhere, or if any byte has changed", async () => {
    const whole = readFileSync(await written("small", [randomBytes(20), randomBytes(20)]));
    const file = join(directory, "spoilt");
    for (let index = 1; index < whole.length; index += index < 100 ? 1 : 7) {
      writeFileSync(file, whole.subarray(0, index));
      await expect(readArchive(file, signal)).rejects.toThrow("is cut short");
      writeFileSync(
        file,
        whole.map((byte, at) => (at === index ? byte ^ 1 : byte)),
      );
      await expect(readArchive(file, signal), `byte ${index}`).rejects.toThrow(
        /is damaged|is cut short|not written by|has the format/,
      );
    }
  });

  it.each([
    ["", "is empty"],
    ["etc/baton/\0\0\0", "was not written by `baton backup`"],
    ["baton-backup 2 something new\n", "has the format 2"],
    [`baton-backup 1 1000000000 ${"0".repeat(64)}\n`, "has a manifest of 1000000000 bytes, and the limit is 128 MiB"],
    [`baton-backup 1 1 ${createHash("sha256").update("{").digest("hex")}\n{`, "its manifest is not JSON"],
  ])("with the content %j is refused: %s", async (content, message) => {
    const file = join(directory, "other");
    writeFileSync(file, content);
    await expect(readArchive(file, signal)).rejects.toThrow(message);
  });

  it("must exist, and be a file", async () => {
    await expect(readArchive(join(directory, "missing"), signal)).rejects.toThrow("can't be read (ENOENT)");
    await expect(readArchive(directory, signal)).rejects.toThrow("is not a regular file");
  });

  it("replaces an earlier backup, and no other file", async () => {
    const other = join(directory, "notes");
    writeFileSync(other, "baton is installed");
    const paths = [await written("earlier", []), join(directory, "new"), other, directory];
    expect(await Promise.all(paths.map(isReplaceable))).toEqual([true, true, false, false]);
  });

  it("is not given to an older release of nats-server", async () => {
    const archive = await readArchive(await written("newer", []), signal);
    expect(() => checkVersion(archive, "it", "2.9.10")).toThrow("needs nats-server 2.15 or newer");
    for (const version of ["2.15.0", "3.0.0"]) checkVersion(archive, "it", version);
  });
});

describe("the configurations of a restored host", () => {
  const target: NewHost = {
    files: hostFiles("/srv/b"),
    move: { from: ["10.77.0.4"], to: "10.77.0.9" },
    devices: ["ens3", "ens4"],
    fabricDevice: "ens4",
    publicDevice: "ens3",
  };

  it("have its address, directory and devices, and one NATS server with one copy", () => {
    const [coordinator = "", gateway = ""] = restoredServices(host, target).map(({ configuration }) => configuration);
    expect(coordinator).toContain("# The operator's comment.");
    expect(parse(coordinator)).toMatchObject({
      listen: ["10.77.0.9:7400", "unix:/srv/b/run/coordinator.sock"],
      trackers: ["10.77.0.9:7410", "10.77.0.41:7410"],
      nats: { servers: ["10.77.0.9:4222"] },
      fabric: ["10.77.0.4/24"],
      store: { replicas: 1 },
      identity: "/srv/b/state/identity/coordinator.json",
      authority: { file: "/srv/b/state/identity/authority.json", natsPidFile: "/srv/b/run/nats.pid" },
    });
    expect(parse(gateway)).toEqual({
      publicDevice: "ens3",
      fabricDevice: "ens4",
      stateDirectory: "/srv/b/state/gateway",
    });
  });

  it("return from a directory to the places of the system", () => {
    const services = [...restoredServices(host, target)];
    const back = restoredServices({ ...host, files: target.files, services }, { ...target, files: host.files });
    expect(back.map(({ configuration }) => configuration).join("")).toMatch(/unix:\/run\/baton\/coordinator.sock/);
    expect(parse(back[1]?.configuration ?? "")).toMatchObject({ stateDirectory: "/var/lib/baton/gateway" });
  });

  it("leave the gateway out if the host has one device", () => {
    const services = restoredServices(host, {
      ...target,
      devices: ["eth0"],
      fabricDevice: "eth0",
      publicDevice: undefined,
    });
    expect(services.map(({ role }) => role)).toEqual(["coordinator"]);
  });

  it.each([
    ["[FD77:0::4]:7400", "[fd77::9]:7400"],
    ["nats://user:secret@old.example:4222", "nats://user:secret@[fd77::9]:4222"],
    ["fd77::4", "fd77::4"],
    ["unix:7400", "unix:7400"],
  ])("have %s as %s", (text, expected) => {
    expect(movedEndpoint(text, { from: ["fd77::4", "old.example"], to: "fd77::9" })).toBe(expected);
  });

  it("have the new host for a NATS server that is named without a port", () => {
    const document = parseDocument('{ name: old, nats: { servers: ["nats://old", "10.77.0.4", "other"] } }');
    moveEndpoints(document, { from: ["old", "10.77.0.4"], to: "fd77::9" });
    expect(document.toJS()).toEqual({ name: "old", nats: { servers: ["[fd77::9]:4222", "other"] } });
  });
});

describe("the host of a restore", () => {
  const fabric = [parsePrefix("10.77.0.0/24") ?? expect.fail()];
  const choose = (wanted: string | undefined, ...owned: string[]): string => {
    const addresses = owned.map((text) => ({ device: text.split(" ")[0], address: text.split(" ")[1] }) as HostAddress);
    return addressOf({ hostname: "h", defaultDevice: undefined, addresses }, fabric, [host.address], wanted).address;
  };

  it("uses the saved address, or else its own in the fabric", () => {
    expect(choose(undefined, "a 10.77.0.9", "b 10.77.0.4")).toBe("10.77.0.4");
    expect(choose(undefined, "a 192.0.2.1", "b 10.77.0.9")).toBe("10.77.0.9");
    expect(choose("10.77.0.9", "a 10.77.0.4", "a 10.77.0.9")).toBe("10.77.0.9");
    expect(() => choose(undefined, "a 10.77.0.8", "b 10.77.0.9")).toThrow("several interfaces");
    expect(() => choose(undefined, "a 192.0.2.1")).toThrow("no address within the fabric");
    expect(() => choose("10.77.0.7", "a 10.77.0.9")).toThrow("does not have the address 10.77.0.7");
  });

  it.each<[Succession, string[]]>([
    [{ own: [], savedHost: "replaced" }, ["tracker", "agent", "gateway"]],
    [{ own: ["agent"], savedHost: "replaced" }, ["tracker", "gateway"]],
    [{ own: [], savedHost: "silent" }, ["tracker", "gateway"]],
    [{ own: [], savedHost: "answers" }, ["tracker"]],
  ])("with %j takes over %j (Y2)", (succession, expected) => {
    const roles = ["tracker", "agent", "gateway"] as const;
    expect(roles.filter((role) => !reasonToLeave({ role, configuration: "name: a" }, succession))).toEqual(expected);
  });

  it("tells its own agent from one that an interrupted restore has written", () => {
    const files = hostFiles(join(directory, "instance"));
    prepareFiles(files);
    writeFileSync(join(files.configuration, "agent.yaml"), "");
    expect(ownNodes(files)).toEqual(["agent"]);
    writeFileSync(serviceMarkerFile(files, "agent"), "");
    expect(ownNodes(files)).toEqual([]);
  });

  it("may have the remains of an interrupted restore, and no other data", () => {
    const files = hostFiles(join(directory, "host"));
    prepareFiles(files);
    mkdirSync(join(files.state, "nats"));
    expect(checkHost(files, host, "id")).toBe("empty");
    mkdirSync(join(files.state, "nats/jetstream"));
    expect(() => checkHost(files, host, "id")).toThrow(`not empty: it has ${files.state}/nats`);
    writeFileSync(markerFile(files), "id");
    expect(checkHost(files, host, "id")).toBe("empty");
    writeFileSync(join(files.configuration, "coordinator.yaml"), "");
    expect(checkHost(files, host, "id")).toBe("written");
    expect(() => checkHost(files, host, "another")).toThrow("not empty");
  });
});

describe("the certificates of a restored host", () => {
  async function renewed(afterMs: number) {
    const nowMs = Date.now();
    const enrolment = await Enrolment.begin({
      cluster: "c",
      plainAccepted: false,
      coordinators: ["10.77.0.4:7400"],
      nowMs,
    });
    const coordinator = await enrolment.enrol({ role: "coordinator", name: "c1" }, ["10.77.0.4", "baton.example"]);
    const gateway = await enrolment.enrol({ role: "gateway", name: "c1" });
    const revocation = { [`revoked.${new Identity(gateway).serial}`]: JSON.stringify({ atMs: nowMs, by: "root" }) };
    const saved = { keys: enrolment.keys, records: { ...enrolment.records, ...revocation }, replaced: [] };
    const renewal = { move: { from: ["10.77.0.4"], to: "10.77.0.9" }, places: ["10.77.0.9"], nowMs: nowMs + afterMs };
    const { identities, records } = await renewCredentials({ ...saved, identities: [coordinator, gateway] }, renewal);
    const fresh = new Identity(identities.get("coordinator") ?? expect.fail());
    return { coordinator, gateway, identities, fresh, users: records.natsUsers(renewal.nowMs), nowMs: renewal.nowMs };
  }

  it("name the new address, and end those of the lost host", async () => {
    const { coordinator, fresh } = await renewed(0);
    expect(namesIn(fresh.content.certificate).toSorted()).toEqual(["10.77.0.9", "baton.example"]);
    expect(fresh.content.coordinators).toEqual(["10.77.0.9:7400"]);
    expect(fresh.trust.revoked).toContain(new Identity(coordinator).serial);
    expect(fresh.trust.revoked).not.toContain(fresh.serial);
  });

  it("are valid, also for NATS, if the saved ones have expired", async () => {
    const { fresh, users, nowMs } = await renewed(45 * dayMs);
    expect(fresh.expiresAtMs).toBeGreaterThan(nowMs + 29 * dayMs);
    expect(users).toMatchObject([{ role: "coordinator", name: "c1" }]);
  });

  it("don't admit a service that was revoked", async () => {
    const { gateway, identities } = await renewed(0);
    expect(identities.get("gateway")).toEqual(gateway);
  });
});
