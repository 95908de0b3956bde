import fc from "fast-check";

/**
 * Generates a character from any Unicode plane, including control characters. fast-check's built-in
 * `binary` unit is avoided because it takes a second of CPU time to initialise in each process.
 */
export const anyCharacter = fc
  .integer({ min: 0, max: 0x10_ffff - 0x800 })
  .map((code) => String.fromCodePoint(code < 0xd800 ? code : code + 0x800));
