import { expect, test } from "vitest";
import { parseCheck } from "../../../../src/core/api/check.ts";

test.each([
  [" TCP:05432\r\n", "tcp:5432"],
  ["http:8080", "http:8080/"],
  ["HTTP:80/Health?full=1", "http:80/Health?full=1"],
  ["https:8443", "https:8443/"],
  ["HTTPS://WWW.Example.com/Up", "https://www.example.com:443/Up"],
  ["http://app:8080", "http://app:8080/"],
  ["db-ready", "db-ready"],
])("the check %j is %s", (text, check) => {
  expect(parseCheck(text)).toBe(check);
});

test.each([
  "",
  "tcp:",
  "tcp:0",
  "tcp:65536",
  "tcp:80/x",
  "udp:53",
  "tcp://host:80",
  "http://user@host/",
  "https:",
  "http:80/a b",
  "/bin/true",
  "a;b",
])("%j is no check (R23)", (text) => {
  expect(parseCheck(text)).toBeUndefined();
});
