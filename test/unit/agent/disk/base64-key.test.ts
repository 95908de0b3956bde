import { expect, test } from "vitest";
import { decodeEncryptionKey } from "../../../../src/agent/disk/keyring-file.ts";

test.for([
  ["", ""],
  ["aaa=", "69a6"],
  ["aa\n=\r\n=\n", "69"],
  ["aaaa\n", "69a69a"],
  ["+/+/", "fbffbf"],
])("decodes the key %j to %s", ([text, hex]) => {
  expect(Buffer.from(decodeEncryptionKey(text as string)).toString("hex")).toBe(hex);
});

// Serf rejects each of these keys too.
test.for([
  ["x", 0],
  ["bad", 0],
  ["DEyMzQ1Njc4OWFiY2RlRg==", 20],
  ["aa=", 0],
  ["aa=a", 0],
  ["aa==a", 4],
  ["aaaa=", 4],
  ["a\nb", 0],
  ["aaa=\nx", 4],
  ["é", 0],
  ["aé", 1],
  ["aaaaaa_a", 6],
  ["=aaa", 0],
  ["a===", 0],
  ["aaaaaa", 4],
  [" aa==", 0],
] as const)("rejects the key %j and reports invalid base64 at byte %i", ([text, byte]) => {
  expect(() => decodeEncryptionKey(text)).toThrow(
    new RegExp(`^illegal base64 data at input byte ${byte}$`),
  );
});
