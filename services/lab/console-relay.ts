/** Runs on a host of the lab. Connects each socket that its parent hands over to the loopback port in its argument. */
import { connect, type Socket } from "node:net";
import { pipeline } from "node:stream";

const port = Number(process.argv[2]);

process.on("message", (_message, handle) => {
  if (handle === undefined) return;
  const outside = (handle as Socket).setNoDelay();
  pipeline(outside, connect({ host: "127.0.0.1", port, noDelay: true }), outside, () => undefined);
});
process.on("disconnect", () => process.exit());
