/** Node.js and browsers both have this global, but this layer compiles without their types. */
declare const TextEncoder: new () => { encode(text: string): Uint8Array };

/** Returns the size of `text` in UTF-8, in bytes. */
export function utf8Length(text: string): number {
  return new TextEncoder().encode(text).length;
}
