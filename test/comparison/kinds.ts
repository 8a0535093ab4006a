/** One scenario for each known way in which a pair could be worse with baton. */
import type { Scenario } from "./scenario.ts";

export const kinds: Readonly<Record<string, Omit<Scenario, "family">>> = {
  "a track script searches the host's addresses": { traits: ["check-searches-address"], events: ["server-stops"] },
  "a saved ruleset is loaded again, also at boot": {
    traits: ["drop-invalid"],
    events: ["move", "reload-saved", "reboot-standby"],
  },
  "another program overwrites the packet mark": { traits: ["unmasked-restore"], events: ["move"] },
  "wg-quick adds its rules, and a container's UDP flows meet two flushes": {
    traits: ["wg-quick", "container"],
    events: ["move", "flush-rules", "flush-rules"],
  },
  "both hosts know a UDP flow after a pause of the holder": { traits: ["calico"], events: ["pause-holder", "move"] },
  "a database has one writer": { traits: ["redis-demoted"], events: ["move"] },
  "a server hangs": { traits: [], events: ["server-hangs"] },
  "a UDP server runs only at the master": { traits: ["udp-at-master"], events: ["move"] },
  "sessions use a second port": { traits: ["second-port"], events: ["move"] },
  "the hosts are NAT routers": { traits: ["nat-router"], events: ["move"] },
  "the hosts are transparent proxies": { traits: ["transparent-proxy"], events: ["move"] },
  "the default route leaves with the address": { traits: ["route-leaves"], events: ["move"] },
  "a reverse-path filter drops what the peer passes on": {
    traits: ["peer-on-other-device", "fib-filter"],
    events: ["move"],
  },
  "a firewall lets only the test packets out": { traits: ["deny-output"], events: ["move"] },
  "the old holder pauses, and then dies": { traits: [], events: ["move", "pause-standby", "crash-standby"] },
  "both hosts have the address, and clients begin with a time to live of 255": {
    traits: ["address-on-both", "ttl-255"],
    events: ["move", "wait"],
  },
};
