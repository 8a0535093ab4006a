/** All events in the mode in which CI tests the chart. */
import { describe } from "vitest";
import { canRunCluster } from "../../../kubernetes/cluster.ts";
import { testTrial } from "../trial.ts";

describe.skipIf(!canRunCluster())("kube-proxy in iptables mode", () => testTrial("iptables"));
