// Limits on the memory and work that a peer can cause. In addition, every count on the wire is
// checked against the available bytes before anything is allocated for it.

const mebibyte = 1_048_576;

/** Maximum datagram size. UDP cannot carry anything larger. */
export const maxPacketBytes = 65_536;

/**
 * Maximum total decompressed size of all frames in one datagram, including nested ones. A frame
 * that fails to decompress uses up the remaining budget. Peers fill a packet before they compress
 * it, so a legitimate packet never expands beyond the size of a datagram.
 */
export const maxPacketDecompressedBytes = 65_536;

/**
 * Maximum nesting depth of compound and compressed frames in a packet. Real peers nest two levels.
 */
export const maxPacketDepth = 16;

/**
 * Maximum number of messages decoded from one packet. Any excess counts as one error. A legitimate
 * compound has at most 255 parts.
 */
export const maxPacketMessages = 1_024;

/** Maximum number of invalid parts in a packet before the rest is discarded. */
export const maxPacketErrors = 16;

/**
 * Maximum number of parts in a compound that we send. memberlist 0.2.2 mishandles counts of 128 and
 * above.
 */
export const maxCompoundParts = 127;

/** Maximum size of an encrypted payload on a stream (memberlist's maxPushStateBytes). */
export const maxEncryptedStreamBytes = 20 * mebibyte;

/**
 * Maximum size of a Serf message other than push/pull state. Such messages are sent in UDP packets,
 * so they cannot be larger. The limit also applies on streams, where a peer could otherwise make us
 * deliver and retain a much larger message.
 */
export const maxSerfMessageBytes = 65_536;

/** Maximum plaintext size of one stream message, as received or after decompression. */
export const maxStreamBytes = 40 * mebibyte;

/**
 * Maximum size of one MessagePack value on a stream, such as a header, a ping or one member's
 * state. Compressed frames are exempt.
 */
export const maxStreamValueBytes = 65_536;

/** Maximum size of the user state in a push/pull. */
export const maxUserStateBytes = 20 * mebibyte;

/** Maximum size of a user message on a stream. */
export const maxUserMessageBytes = 20 * mebibyte;

/**
 * Maximum number of members in a push/pull, and of names in its Serf state. The latest memberlist
 * allows 1,048,576, but a Serf agent cannot reach even our lower limit: at 81 bytes or more per
 * record, the message would exceed the 20 MiB size limit.
 */
export const maxPushPullMembers = 262_144;

/** Maximum number of event buffer slots in a push/pull. A stock agent sends 512. */
export const maxEventSlots = 65_536;

/** Maximum number of user events in a push/pull, across all slots. */
export const maxPushPullUserEvents = 65_536;

/**
 * Maximum size of a member's encoded tags (memberlist's MetaMaxSize). It is enforced for local tags
 * only.
 */
export const maxMetaBytes = 512;
