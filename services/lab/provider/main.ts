/**
 * The process of the simulated provider.
 *
 *   main.ts PORT SOCKET PLAN   programs this host as the edge, and serves the API on loopback and at the Unix socket
 *   main.ts PORT SOCKET        passes connections from loopback to that socket
 *
 * GET /lab shows the state. POST /lab with a JSON object sets knobs (cloud.ts); with `move` and `to` it moves an address, as
 * somebody does in the provider's console. With `arrive` the packets of that address go where the API shows it.
 */
import { execFileSync } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer as createHttpServer, type IncomingMessage } from "node:http";
import { connect, createServer } from "node:net";
import { pipeline } from "node:stream";
import { text } from "node:stream/consumers";
import { Cloud, type CloudPlan, flips, type Knobs, type Orders } from "./cloud.ts";
import { answerEc2 } from "./ec2.ts";
import { bridgeRuleset, edgeRuleset, routeLines } from "./edge-rules.ts";
import { answerHcloud } from "./hcloud.ts";
import { json, type Reply } from "./reply.ts";

const [port, socket = "", planFile] = process.argv.slice(2);
if (planFile !== undefined) serve(JSON.parse(readFileSync(planFile, "utf8")) as CloudPlan);
createServer((client) => pipeline(client, connect(socket), client, () => undefined)).listen(Number(port), "127.0.0.1");

function serve(plan: CloudPlan): void {
  let bridged = "";
  const program = (): void => {
    const wanted = bridgeRuleset(cloud);
    if (wanted !== bridged) execFileSync("ip", ["netns", "exec", plan.fabricNamespace, "nft", wanted]);
    bridged = wanted;
    execFileSync("nft", [edgeRuleset(cloud)]);
    writeFileSync("/proc/sys/net/netfilter/nf_conntrack_tcp_be_liberal", cloud.knobs.windows === "ignored" ? "1" : "0");
  };
  const cloud: Cloud = new Cloud(plan, program);
  execFileSync("ip", ["-batch", "-"], { input: `${routeLines(cloud).join("\n")}\n` });
  program();
  rmSync(socket, { force: true });
  createHttpServer(async (request, response) => {
    const reply = await answer(cloud, request, program).catch((error: unknown) => json(400, { error: String(error) }));
    if (reply !== "hang") response.writeHead(reply.status, { "content-type": reply.type }).end(reply.body);
  }).listen(socket);
}

async function answer(cloud: Cloud, request: IncomingMessage, program: () => void): Promise<Reply> {
  const [path = ""] = (request.url ?? "").split("?");
  const body = await text(request);
  if (path.startsWith("/v1/")) return answerHcloud(cloud, path, body);
  if (path !== "/lab") return answerEc2(cloud, body);
  if (body !== "") {
    const { move, to, arrive, ...knobs } = JSON.parse(body) as Partial<Knobs> & Orders;
    const unknown = Object.keys(knobs).find((name) => !(name in cloud.knobs));
    if (unknown !== undefined)
      throw new Error(`unknown knob ${unknown}; known: ${Object.keys(cloud.knobs).join(", ")}`);
    if (knobs.flip !== undefined && !(knobs.flip in flips))
      throw new Error(`flip is one of ${Object.keys(flips).join(", ")}`);
    Object.assign(cloud.knobs, knobs);
    program();
    for (const address of cloud.addresses) if (address.ip === move) cloud.move(address, to);
    for (const address of cloud.addresses) if (address.ip === arrive) cloud.arrive(address);
  }
  const { knobs, addresses, requests } = cloud;
  return json(200, { knobs, addresses, requests, instances: Object.fromEntries(cloud.instances) });
}
