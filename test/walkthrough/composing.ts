/** The commands of docs/setup/containers.md for Docker Compose. Tests in test/containers type them. */
import { retry, run, type Step, shown } from "./step.ts";

const page = "docs/setup/containers.md";
const whoAnswers = "docker compose exec client curl -s 203.0.113.10:8080/whoami";

export const composeUp: Step = run("docker compose up --wait");

export const firstRemap: readonly Step[] = [
  shown(page, run(whoAnswers, /^vm-a$/)),
  run("docker compose exec coordinator-1 baton remap 203.0.113.10 --to vm-b --wait draining", /draining/),
  shown(page, run(whoAnswers, /^vm-b$/), { nth: 2 }),
  shown(page, retry("docker compose logs --tail 1 client", /first connection: vm-a, new connection: vm-b/)),
  run("docker compose exec coordinator-1 baton remaps", /203\.0\.113\.10.*draining/),
  retry("docker compose exec coordinator-1 baton flows --since 1m", /198\.51\.100\.2/),
  run("docker compose restart client"),
  retry("docker compose exec coordinator-1 baton remaps", /203\.0\.113\.10.*completed/),
];

export const composeDown: Step = run("docker compose down --volumes");

export const controlPlaneUp: Step = run("docker compose -f compose.hosts.yaml up -d");
export const agentUp: Step = run("docker compose -f compose.hosts.yaml up -d agent");
export const gatewayUp: Step = run("docker compose -f compose.hosts.yaml up -d gateway");

export const composing: readonly Step[] = [composeUp, ...firstRemap, composeDown, controlPlaneUp, agentUp, gatewayUp];
