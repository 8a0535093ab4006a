/** The files that an operator writes for keepalived. They know nothing of baton. Pure. */
import { vrrpInstance } from "../support/keepalived.ts";
import { ports } from "./layout.ts";
import type { Place, Texts, Trait } from "./trait.ts";
import { type PairPlan, traitsOf } from "./traits.ts";

export const has = (scenario: PairPlan, property: keyof Trait): boolean =>
  traitsOf(scenario).some((trait) => trait[property] !== undefined);
export const textOf = (scenario: PairPlan, part: keyof Texts, place: Place, priority = 0): string =>
  traitsOf(scenario)
    .flatMap((trait) => trait[part]?.(place, priority) ?? [])
    .join("\n");

export function keepalivedFiles(scenario: PairPlan, place: Place, priority: number): Readonly<Record<string, string>> {
  const { file, at, address, prefixLength, host } = place;
  const isInner = has(scenario, "innerPeers");
  const addresses = [
    // VRRP version 3 needs an address, so a routed pair gets one that no client uses.
    `${has(scenario, "routed") ? at("outer", "floating") : address}/${has(scenario, "otherNetwork") ? 32 : prefixLength}${isInner ? " dev eth0" : ""}`,
    ...(has(scenario, "innerGateway") ? [`${at("inner", "floating")}/${prefixLength} dev eth1`] : []),
  ];
  // A master that resumes does not announce the address again by itself.
  const refresh = scenario.events.includes("pause-holder") ? "garp_master_refresh 1" : "";
  const notify = has(scenario, "notify") ? `notify "/bin/sh ${file("notify")}"` : "";
  const instance = vrrpInstance({
    device: isInner ? "eth1" : "eth0",
    priority,
    advertSeconds: 0.5,
    addresses,
    check: "check",
    more: [refresh, textOf(scenario, "vrrp", place), notify].join("\n  "),
  });
  return {
    check: `#!/bin/bash
ask() { exec 3<>/dev/tcp/$1/${ports.server} && echo name >&3 && read -t 0.9 <&3 || exit 1; }
ask ${place.loopback}
[ ! -e ${file("run/check-fails")} ] || exit 1
${textOf(scenario, "check", place)}
`,
    notify: `#!/bin/sh
exec >>${file("notify.log")} 2>&1 9>${file("run/notify.lock")}
flock 9
${textOf(scenario, "notify", place)}
`,
    "keepalived.conf": `global_defs {
  router_id ${host}
  script_user root
  vrrp_version 3
  vrrp_priority -15
}
vrrp_script check {
  script "/bin/bash ${file("check")}"
  interval 1
  timeout 1
  fall 3
  rise 1
  ${textOf(scenario, "script", place)}
}
${textOf(scenario, "blocks", place, priority)}
${instance}
`,
  };
}
