/** The commands and pod templates of the page about Kubernetes. */
import { parse } from "yaml";
import { blockWith } from "../walkthrough/quotes.ts";

export const documented = (part: string): string => blockWith("docs/setup/kubernetes.md", part).trim();

function daemonSet(name: string, spec: object): object {
  const labels = { app: name };
  const template = { metadata: { labels }, spec };
  return {
    apiVersion: "apps/v1",
    kind: "DaemonSet",
    metadata: { name },
    spec: { selector: { matchLabels: labels }, template },
  };
}

/** speakers.ts acts for such pods. */
function idlePod(container: object): object {
  return {
    hostNetwork: true,
    terminationGracePeriodSeconds: 1,
    containers: [{ ...container, image: "pause", imagePullPolicy: "Never" }],
  };
}

export const kubeVip: object = daemonSet("kube-vip", {
  ...parse(documented("nodeAffinity")),
  ...idlePod({ name: "kube-vip", env: [{ name: "svc_enable", value: "true" }] }),
});

export const metalLb: object = daemonSet("speaker", idlePod({ name: "speaker" }));

/** A node with this label gets no pod of the ingress. */
export const noIngressLabel = "no-ingress";

/** Files of the test decide whether a pod turns unready, and when its 300 seconds are over. */
const ingressRecipe = parse(
  documented("preStop")
    .replace("touch", "test -e /signals/stay-ready || touch")
    .replace("sleep 300", "until test -e /signals/$HOSTNAME; do sleep 0.2; done"),
);

export const ingress: object = daemonSet("ingress", {
  ...ingressRecipe,
  affinity: {
    nodeAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: {
        nodeSelectorTerms: [{ matchExpressions: [{ key: noIngressLabel, operator: "DoesNotExist" }] }],
      },
    },
  },
  volumes: [{ name: "signals", hostPath: { path: "/run/signals" } }],
  containers: [
    {
      ...ingressRecipe.containers[0],
      image: "baton",
      imagePullPolicy: "Never",
      command: ["sh", "-c", "exec node dist/services/lab/traffic/server.js $HOSTNAME </dev/null"],
      volumeMounts: [{ name: "signals", mountPath: "/signals", readOnly: true }],
    },
  ],
});
