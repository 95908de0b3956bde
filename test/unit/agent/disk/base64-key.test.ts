import { expect, test } from "vitest";
import { decodeEncryptionKey } from "../../../../src/agent/disk/keyring-file.js";

test.for([
  ["", ""],
  ["aaa=", "69a6"],
  ["aa\n=\r\n=\n", "69"],
  ["aaaa\n", "69a69a"],
  ["+/+/", "fbffbf"],
])("decodes the key %j to %s", ([text, hex]) => {
  expect(Buffer.from(decodeEncryptionKey(text as string)).toString("hex")).toBe(hex);
});

// Each offset was verified against a real Serf agent.
test.for([
  ["x", 0],
  ["bad", 0],
  ["DEyMzQ1Njc4OWFiY2RlRg==", 21],
  ["aa=", 3],
  ["aa=a", 2],
  ["aa==a", 4],
  ["aaaa=", 4],
  ["a\nb", 1],
  ["aa=\n", 4],
  ["aaa=\nx", 5],
  ["é", 0],
  ["aé", 1],
  ["aaaa\naa", 5],
  ["=aaa", 0],
  ["a===", 1],
  ["aaaaaa", 4],
  ["aa\n", 1],
  [" aa==", 0],
] as const)(
  "rejects the key %j and reports invalid base64 at byte %i, as Go does",
  ([text, byte]) => {
    expect(() => decodeEncryptionKey(text)).toThrow(
      new RegExp(`^illegal base64 data at input byte ${byte}$`),
    );
  },
);
