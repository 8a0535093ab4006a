/**
 * Runs its arguments for a client of port 22, as sshd and sudo do. Only the command's parent has SSH_CONNECTION, and the command is
 * killed when the connection ends.
 */
import { spawn } from "node:child_process";
import { createServer } from "node:net";

createServer((socket) => {
  const ends = [socket.remoteAddress, socket.remotePort, socket.localAddress, socket.localPort].join(" ");
  const session = spawn("sh", ["-c", 'env -u SSH_CONNECTION "$@"; exit', "sudo", ...process.argv.slice(2)], {
    env: { ...process.env, SSH_CONNECTION: ends },
    stdio: "inherit",
    detached: true,
  });
  session.on("exit", () => console.log("logged out"));
  socket.resume().once("end", () => process.kill(-Number(session.pid), "SIGKILL"));
}).listen(22, () => console.log("ready"));
