/** Magic bytes of each supported format, in hexadecimal. */
const signatures = [
  ["image/png", /^89504e470d0a1a0a/],
  ["image/jpeg", /^ffd8ff/],
  ["image/gif", /^47494638(37|39)61/],
  ["image/webp", /^52494646.{8}57454250/],
];

/**
 * Detects the MIME type from the magic bytes, because the client's Content-Type is untrusted.
 * Returns undefined for unsupported formats.
 */
export function detectImageType(bytes) {
  const header = bytes.toString("hex", 0, 12);
  return signatures.find(([, pattern]) => pattern.test(header))?.[0];
}
