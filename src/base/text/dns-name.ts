/**
 * Maximum length of a DNS name in text form, without the trailing dot. It corresponds to 255 bytes
 * on the wire (RFC 1035, section 2.3.4).
 */
export const maxDnsNameLength = 253;

const labelPattern = /^[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$/i;

/**
 * Returns true for one label of a host name (RFC 1123, section 2.1), in either case. Underscores
 * are allowed because resolvers accept them.
 */
export function isHostLabel(text: string): boolean {
  return labelPattern.test(text);
}
