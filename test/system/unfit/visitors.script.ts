/** Usage: ADDRESS EVERY_MS. Asks for a web page again and again, each time from another address of 10.9.0.0/16, and prints the results. */
import { get } from "node:http";

const [host = "", everyMs] = process.argv.slice(2);
const limitMs = 3_000;
let count = Math.floor(Math.random() * 30_000);

setInterval(() => {
  const localAddress = `10.9.${Math.floor(++count / 250)}.${1 + (count % 250)}`;
  get({ host, localAddress, agent: false, signal: AbortSignal.timeout(limitMs) }, (answer) =>
    answer.on("data", (name) => console.log(String(name))).on("error", () => undefined),
  ).on("error", (error) => console.log(`failed: ${error}`));
}, Number(everyMs));
