/**
 * What a subscriber does with the agent's events. A `consumer` may act on a user event, so a restart
 * must not give it that event again. An `observer` only displays it.
 */
export type SubscriberRole = "consumer" | "observer";
