/** Runs on a NATS host of the lab. Its parent hands over a listener, whose connections go to the loopback port in its argument. */
import { connect, type Server } from "node:net";
import { pipeline } from "node:stream";

const port = Number(process.argv[2]);

process.once("message", (_message, listener) => {
  (listener as Server).on("connection", (outside) => {
    pipeline(outside.setNoDelay(), connect({ host: "127.0.0.1", port, noDelay: true }), outside, () => undefined);
  });
  process.send?.("listening");
});
