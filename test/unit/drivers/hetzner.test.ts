/** The driver for Hetzner Cloud, with a server on loopback that imitates the API's pages and errors. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { mkdtempDisposable } from "node:fs/promises";
import { createServer, type RequestListener } from "node:http";
import { createServer as createTlsServer } from "node:https";
import { type AddressInfo, connect, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { text } from "node:stream/consumers";
import { describe, expect, it, onTestFinished } from "vitest";
import { Declined } from "../../../services/drivers/driver.ts";
import { hetzner } from "../../../services/drivers/hetzner.ts";
import { hetznerSettings } from "../../../services/drivers/hetzner-settings.ts";
import { batonProgram } from "../../../services/lab/program-kind.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { runProgram } from "../../../src/runtime/program.ts";

const ids = Array.from({ length: 120 }, (_, index) => index + 1);
const lists: Record<string, object[]> = {
  floating_ips: ids.map((id) => ({ id, ip: `203.0.113.${id}`, server: id === 1 ? null : id })),
  servers: ids.map((id) => ({
    id,
    name: `vm${id}`,
    public_net: { ipv4: null },
    private_net: [{ ip: `10.0.0.${id}` }],
  })),
};
const move = { address: "203.0.113.60" as IpAddress, instance: "b", private: "10.0.0.120" as IpAddress };
const { signal } = new AbortController();

async function listening(server: Server): Promise<number> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

function api(requests: string[], status = 201, code = ""): RequestListener {
  return async (request, response) => {
    const { pathname, searchParams } = new URL(request.url ?? "", "http://127.0.0.1");
    const [, , name = "", id] = pathname.split("/");
    requests.push(`${request.method} ${pathname} ${await text(request)}`.trim());
    const reply = (number: number, body: object) =>
      response.writeHead(number, { "RateLimit-Limit": 3600 }).end(JSON.stringify(body));
    if (request.headers.authorization !== "Bearer dummy")
      return reply(401, { error: { code: "unauthorized", message: "no" } });
    if (request.method === "POST" && status === 0) return request.socket.destroy();
    if (request.method === "POST")
      return reply(status, code ? { error: { code, message: "no" } } : { action: { error: null } });
    if (id !== undefined) return reply(200, { server: lists[name]?.[Number(id) - 1] });
    const [page, size] = [
      Number(searchParams.get("page") ?? 1),
      Math.min(50, Number(searchParams.get("per_page") ?? 25)),
    ];
    const pagination = { next_page: page * size < ids.length ? page + 1 : null };
    return reply(200, { [name]: lists[name]?.slice((page - 1) * size, page * size), meta: { pagination } });
  };
}

async function provider(status?: number, code?: string) {
  const requests: string[] = [];
  const port = await listening(createServer(api(requests, status, code)));
  const env = { HCLOUD_ENDPOINT: `http://127.0.0.1:${port}/v1/`, HCLOUD_TOKEN: "dummy\r", HCLOUD_CONFIG: "/dev/null" };
  return { requests, env, signal };
}

const outcome = (call: Promise<unknown>) =>
  call.catch((error) => (error instanceof Declined ? error.answer : "unknown"));

describe("the driver for Hetzner Cloud", () => {
  it("finds an address on a later page, and reads no page after it", async () => {
    const around = await provider();
    expect(await hetzner.locate(move, around)).toMatchObject({ at: ["10.0.0.60"], place: "vm60" });
    expect(around.requests).toEqual(["GET /v1/floating_ips", "GET /v1/floating_ips", "GET /v1/servers/60"]);
    expect(await hetzner.locate({ address: "203.0.113.1" as IpAddress }, around)).toMatchObject({ at: [] });
  });

  it.each([
    [201, "", { accepted: true }],
    [409, "conflict", { retryAfterMs: 5_000 }],
    [423, "locked", { retryAfterMs: 5_000 }],
    [429, "rate_limit_exceeded", { retryAfterMs: 11_000 }],
    [403, "token_readonly", { refused: "Hetzner has answered with status 403: no (token_readonly)" }],
    [504, "timeout", "unknown"],
    [0, "a closed connection", "unknown"],
  ])("requests a move once if the answer is %i %s (X5)", async (status, code, expected) => {
    const around = await provider(status, code);
    expect(await outcome(hetzner.move(move, around))).toEqual(expected);
    const changes = around.requests.filter((line) => line.startsWith("POST"));
    expect(changes).toEqual(['POST /v1/floating_ips/60/actions/assign {"server":120}']);
  });

  it("takes the token of hcloud's context, and never quotes that file", async () => {
    await using directory = await mkdtempDisposable(join(tmpdir(), "baton-hcloud-"));
    const env = { HCLOUD_CONFIG: join(directory.path, "cli.toml") };
    const contexts = ["a", "b"]
      .map((name) => `[[contexts]]\r\nname = "${name}"\r\ntoken = "secret-${name}"\r\n`)
      .join("");
    expect(() => hetznerSettings(env)).toThrow(/HCLOUD_TOKEN is not set.*ENOENT/);
    writeFileSync(env.HCLOUD_CONFIG, `\uFEFFactive_context = "a"\r\n${contexts}`);
    expect(hetznerSettings(env).token).toBe("secret-a");
    expect(hetznerSettings({ ...env, HCLOUD_CONTEXT: "b", HCLOUD_TOKEN: "" }).token).toBe("secret-b");
    expect(() => hetznerSettings({ ...env, HCLOUD_CONTEXT: "c" })).toThrow("has no context c");
    writeFileSync(env.HCLOUD_CONFIG, "token = secret");
    expect(() => hetznerSettings(env)).toThrow(/^(?!.*secret).*no configuration of hcloud/);
  });

  it("uses HTTPS_PROXY, and trusts only the host's authorities", async () => {
    await using directory = await mkdtempDisposable(join(tmpdir(), "baton-hcloud-"));
    const file = join(directory.path, "server.pem");
    const subject = "-subj /CN=api -addext subjectAltName=DNS:localhost";
    const create = `req -x509 -newkey ed25519 -nodes ${subject} -keyout ${file} -out ${file}`;
    execFileSync("openssl", create.split(" "), { stdio: "ignore" });
    const port = await listening(createTlsServer({ key: readFileSync(file), cert: readFileSync(file) }, api([])));
    let tunnels = 0;
    const proxy = createServer().on("connect", (_request, client) => {
      tunnels++;
      client.write("HTTP/1.1 200 OK\r\n\r\n");
      pipeline(client, connect(port, "127.0.0.1"), client, () => {});
    });
    const env = [
      `HCLOUD_ENDPOINT=https://localhost:${port}/v1`,
      "HCLOUD_TOKEN=dummy",
      `HTTPS_PROXY=http://127.0.0.1:${await listening(proxy)}`,
    ];
    const locate = async (...more: string[]) => {
      const command = ["env", "-i", ...env, ...more, batonProgram, "edges", "run", "hetzner", "locate"];
      return (await runProgram(command, { input: JSON.stringify(move), timeoutMs: 80_000, signal })).stdout;
    };
    expect(await locate()).toMatch(/refused.*self.signed/);
    expect(await locate(`SSL_CERT_FILE=${file}`)).toContain("vm60");
    expect(tunnels).toBe(2);
  });
});
