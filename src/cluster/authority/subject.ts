/** How a certificate names its owner: the URI baton://CLUSTER/ROLE/NAME among its alternative names. */
import { X509Certificate } from "node:crypto";
import { namePattern } from "../../core/api/name.ts";
import { roleOf, type Subject } from "./role.ts";

const form = new RegExp(`^URI:baton://([a-z0-9-]+)/([a-z]+)/(${namePattern})$`);

export function subjectUri(cluster: string, { role, name }: Subject): string {
  return `baton://${cluster}/${role}/${name}`;
}

/** `names`: the alternative names as Node prints them. */
export function readSubject(cluster: string, names: string | undefined): Subject | undefined {
  for (const entry of names?.split(", ") ?? []) {
    const [, of, word = "", name = ""] = form.exec(entry) ?? [];
    const role = roleOf(word);
    if (of === cluster && role !== undefined) return { role, name };
  }
  return undefined;
}

/** The cluster that a certificate names. Throws if it names none. */
export function clusterOf(pem: string): string {
  const [, cluster] = /URI:baton:\/\/([a-z0-9-]+)\//.exec(new X509Certificate(pem).subjectAltName ?? "") ?? [];
  if (cluster === undefined) throw new Error("the certificate names no cluster");
  return cluster;
}
