/** `baton console` as a process, beside a cluster that does not answer: whom it serves, and what it refuses. */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { type IncomingHttpHeaders, type IncomingMessage, request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { buffer } from "node:stream/consumers";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { calls } from "../../../../services/console/cluster/calls.ts";
import { repositoryRoot } from "../../../check/files.ts";
import { killed } from "../../../support/killed.ts";

const baton = join(repositoryRoot, "bin/baton");
const directory = mkdtempSync(join(tmpdir(), "baton-console-"));
const opened = join(directory, "opened");
const env = {
  PATH: process.env["PATH"],
  HOME: directory,
  BATON_ENDPOINT: `unix:${directory}/none.sock`,
  BROWSER: join(directory, "browser"),
};
const wallToken = "a-token-that-stays-the-same";
const children: ChildProcess[] = [];

async function start(options: readonly string[], more: NodeJS.ProcessEnv = {}): Promise<URL> {
  const child = spawn(baton, ["console", "--listen", "127.0.0.1:0", ...options], { env: { ...env, ...more } });
  children.push(child);
  for await (const line of createInterface(child.stdout)) return new URL(/http:\S+/.exec(line)?.[0] ?? line);
  throw new Error(`baton console has ended: ${await buffer(child.stderr)}`);
}

function ask(url: URL, route: string, headers: Record<string, string> = {}, body = "") {
  const [method, path] = route.split(" ");
  return new Promise<{ status: number | undefined; headers: IncomingHttpHeaders; body: Buffer }>((resolve, reject) => {
    request(url, { method, path, headers }, (response) => {
      buffer(response).then(
        (all) => resolve({ status: response.statusCode, headers: response.headers, body: all }),
        reject,
      );
    })
      .on("error", reject)
      .end(body);
  });
}

const bearer = (secret: string) => ({ authorization: `Bearer ${secret}` });
const tokenOf = (url: URL) => bearer(url.hash.replace("#token=", ""));

describe("baton console (A11)", () => {
  let url: URL;
  let wall: URL;

  beforeAll(async () => {
    writeFileSync(env.BROWSER, `#!/bin/sh\necho "$1" >>${opened}\n`, { mode: 0o755 });
    wall = await start(["--read-only", "--host-name", "Wall.example"], { BATON_CONSOLE_TOKEN: wallToken });
    url = await start([]);
  });

  afterAll(async () => {
    await Promise.all(children.map((child) => killed(child)));
    rmSync(directory, { recursive: true });
  });

  it("answers no call and opens no stream without the token", async () => {
    const routes = [
      "GET /api/events",
      "GET /api/remaps/r1",
      "POST /api/token",
      ...Object.keys(calls).map((name) => `POST /api/calls/${name}`),
    ];
    for (const route of routes)
      for (const headers of [{}, bearer(""), tokenOf(wall)])
        expect((await ask(url, route, headers)).status, route).toBe(401);
  });

  it.each([
    { host: "rebound.example" },
    { host: "localhost.rebound.example:7480" },
    { origin: "http://other.example" },
    { origin: "http://127.0.0.1:1" },
    { origin: "null" },
    { "sec-fetch-site": "same-site" },
    { "sec-fetch-site": "cross-site", "sec-fetch-mode": "navigate", "sec-fetch-dest": "iframe" },
  ] as Record<string, string>[])("refuses a request with %o, even with the token", async (headers) => {
    for (const route of ["GET /", "GET /api/events", "POST /api/calls/abort"])
      expect((await ask(url, route, { ...tokenOf(url), ...headers })).status, route).toBe(403);
  });

  it("serves localhost, addresses and the names of --host-name", async () => {
    for (const host of ["localhost:9", "[::1]:9", "wall.example"])
      expect((await ask(wall, "GET /", { host })).status, host).toBe(200);
  });

  it("gives the browser a ticket that works once, and not the token", async () => {
    await expect
      .poll(() => existsSync(opened) && readFileSync(opened, "utf8"), { timeout: 20_000 })
      .toMatch(/^\S+#ticket=\S+\n$/);
    const ticket = bearer(readFileSync(opened, "utf8").trim().split("#ticket=")[1] ?? "");
    expect((await ask(url, "GET /api/events", ticket)).status).toBe(401);
    const { token } = JSON.parse(String((await ask(url, "POST /api/token", ticket)).body)) as { token: string };
    expect(bearer(token)).toEqual(tokenOf(url));
    expect((await ask(url, "POST /api/token", ticket)).status).toBe(401);
  });

  it("refuses every change if it is read-only", async () => {
    const reads = [
      "preview",
      "planDrain",
      "plan",
      "evacuated",
      "history",
      "flows",
      "owners",
      "members",
      "shards",
      "certificates",
    ];
    for (const name of Object.keys(calls)) {
      const { status } = await ask(wall, `POST /api/calls/${name}`, bearer(wallToken), "not JSON");
      expect(status, name).toBe(reads.includes(name) ? 400 : 403);
    }
  });

  it("prints the ssh command that forwards its port", async () => {
    const child = spawn(baton, ["console", "--no-open", "--listen", "127.0.0.1:0"], {
      env: { ...env, USER: "root", SUDO_USER: "admin" },
    });
    children.push(child);
    let text = "";
    child.stdout.on("data", (part) => {
      text += part;
    });
    await expect
      .poll(() => text, { timeout: 30_000 })
      .toMatch(/:(\d+)\/#token=.*ssh -N -L \1:127\.0\.0\.1:\1 admin@\S+\n$/s);
  });

  it("refuses unknown calls", async () => {
    expect((await ask(url, "POST /api/calls/constructor", tokenOf(url), "{}")).status).toBe(404);
  });

  it.each([
    [{ "content-length": "1000000000" }, 1],
    [{ "transfer-encoding": "chunked" }, 262_145],
  ])("refuses a long request with %j before its end, and names the limit", async (headers, bytes) => {
    const options = { method: "POST", path: "/api/calls/members", headers: { ...tokenOf(url), ...headers } };
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request(url, options, resolve).on("error", reject).write(" ".repeat(bytes));
    });
    expect([response.statusCode, response.headers.connection]).toEqual([413, "close"]);
    expect(String(await buffer(response))).toContain("limit of 256 KiB");
  });

  it("tells the page why the cluster does not answer", async () => {
    const { body } = await fetch(new URL("/api/events", url), { headers: tokenOf(url) });
    let text = "";
    for await (const part of body?.pipeThrough(new TextDecoderStream()) ?? []) {
      text += part;
      if (text.includes('"fault"')) break;
    }
    expect(text).toMatch(/"link":\{"fault":"no leading coordinator/);
  });

  it("serves a page of less than 150 kB under a policy that allows only its own files", async () => {
    const files = await Promise.all(
      ["", "main.js", "main.css", "icon.svg"].map((name) => ask(url, `GET /${name}`, { "accept-encoding": "gzip" })),
    );
    expect(new Set(files.map(({ headers }) => headers["content-type"])).size).toBe(4);
    expect(files.reduce((sum, { body }) => sum + body.length, 0)).toBeLessThan(150_000);
    const policy = String(files[0]?.headers["content-security-policy"]);
    expect(policy).toContain("default-src 'none'");
    expect(policy).not.toMatch(/unsafe|\*|https?:|data:/);
  });

  it.each([
    [["--listen", "192.0.2.1:7480"], {}, "needs --read-only"],
    [["--listen", "7480"], {}, "expected host:port"],
    [["--listen", "127.0.0.1:0"], { BATON_CONSOLE_TOKEN: "short" }, "16 to 128"],
  ])("does not start with %o %o", (options, more, message) => {
    const ended = spawnSync(baton, ["console", ...options], {
      env: { ...env, ...more },
      encoding: "utf8",
      timeout: 30_000,
    });
    expect(ended).toMatchObject({ status: 2, stderr: expect.stringContaining(message) });
  });
});
