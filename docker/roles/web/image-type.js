/** Magic bytes of each supported format, in hexadecimal. */
const beginnings = [
  ["image/png", /^89504e470d0a1a0a/],
  ["image/jpeg", /^ffd8ff/],
  ["image/gif", /^47494638(37|39)61/],
  ["image/webp", /^52494646.{8}57454250/],
];

/**
 * Detects the MIME type from the magic bytes, because the client's Content-Type is untrusted.
 * Returns undefined for unsupported formats.
 */
export function imageType(bytes) {
  const beginning = bytes.toString("hex", 0, 12);
  return beginnings.find(([, pattern]) => pattern.test(beginning))?.[0];
}
