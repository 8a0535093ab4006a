/** Flows that lb1 begins from the floating address. */
import type { Site } from "./site.ts";

/** Returns the code of the first error, or "works" for a connection that opens or a datagram that leaves. */
export async function beginFlow(site: Site, protocol: "tcp" | "udp"): Promise<string> {
  const [from, to] = [site.address, site.at(2, 2)];
  const flows = {
    tcp: `net.connect({ host: "${to}", port: 7000, localAddress: "${from}" }, end)`,
    udp: `dgram.createSocket("udp${site.family}").bind(0, "${from}", function () { this.send("?", 7003, "${to}", end); })`,
  };
  const end = 'const end = (error) => { console.log(error?.code ?? "works"); process.exit(); }';
  return (await site.run("lb1", process.execPath, "-e", `${end}; ${flows[protocol]}.on("error", end)`)).stdout.trim();
}
