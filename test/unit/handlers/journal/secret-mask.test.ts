import { expect, test } from "vitest";
import { redactSecrets } from "../../../../src/handlers/journal/run-record.ts";

test.for([
  { text: "token is s3cret-token.", isCut: false, masked: "token is ***." },
  { text: "s3cret-tokens3cret-token", isCut: false, masked: "******" },
  {
    text: "s3cret is a part of it, and a secret as well",
    isCut: false,
    masked: "*** is a part of it, and a secret as well",
  },
  { text: "et-token was cut", isCut: true, masked: "*** was cut" },
  {
    text: "et-token was there from the start",
    isCut: false,
    masked: "et-token was there from the start",
  },
  { text: "en is harmless", isCut: true, masked: "en is harmless" },
  { text: "3cret-token!", isCut: true, masked: "***!" },
  { text: "ken!", isCut: true, masked: "ken!" },
  { text: "nothing", isCut: true, masked: "nothing" },
])("redacts secrets in $text (truncated: $isCut)", ({ isCut, masked, text }) => {
  expect(redactSecrets(text, ["s3cret", "", "s3cret-token"], isCut)).toBe(masked);
});
