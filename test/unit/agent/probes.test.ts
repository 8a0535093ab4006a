/** HTTP checks against real servers on the loopback address. */
import { once } from "node:events";
import { createServer, type Server } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import type { Finding } from "../../../src/core/api/check.ts";
import { probe } from "../../../src/host/checks/probes.ts";
import { serverCertificate } from "../../support/server-certificate.ts";
import { ip } from "../cluster/rpc/remap-samples.ts";

async function check(form: string, server: Server): Promise<Finding> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  const text = form.replace("PORT", String((server.address() as AddressInfo).port));
  const host = {
    commands: [],
    has: () => true,
    listeners: () => ({ listeners: [], natRules: [] }),
    reach: () => undefined,
  };
  return await probe(
    { check: text, address: ip("203.0.113.10"), private: ip("127.0.0.1") },
    host,
    new AbortController().signal,
  );
}

test.each([
  ["https://www.example.com:PORT/up", /^www.example.com www.example.com:\d+ \/up$/],
  ["https:PORT", /^false 203.0.113.10:\d+ \/$/],
])("%s asks this host, and names the server in TLS and in HTTP", async (form, expected) => {
  const pem = await serverCertificate("valid");
  let seen = "";
  const server = createTlsServer({ key: pem, cert: pem }, ({ socket, headers, url }, response) => {
    seen = `${Reflect.get(socket, "servername")} ${headers.host} ${url}`;
    response.end();
  });
  expect(await check(form, server)).toEqual({ passing: true, message: "HTTP status 200", isCertificateExpired: false });
  expect(seen).toMatch(expected);
});

test("an HTTPS check reports an expired certificate, and leaves the verdict to the comparison (R22)", async () => {
  const pem = await serverCertificate("expired");
  const server = createTlsServer({ key: pem, cert: pem }, (_, response) => response.end());
  expect(await check("https:PORT", server)).toMatchObject({ passing: true, isCertificateExpired: true });
});

test("an HTTPS check of a plain server fails with one line", async () => {
  expect(await check("https:PORT", createServer())).toEqual({
    passing: false,
    message: expect.stringMatching(/^.*SSL.*$/),
  });
});

test("a check does not read an endless body", async () => {
  const written = Promise.withResolvers<number>();
  const server = createServer(({ socket }, response) => {
    const write = () => response.write(Buffer.alloc(2 ** 17));
    response.on("drain", write).on("close", () => written.resolve(socket.bytesWritten));
    write();
  });
  expect(await check("http:PORT", server)).toMatchObject({ passing: true });
  expect(await written.promise).toBeLessThan(2 ** 24);
});
